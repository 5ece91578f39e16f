# The examples' targets. The Makefile at the root includes this file, so run `make` there.

NAME ?= cart

# The examples; what some of them need besides the clients; and their programs, where that is not examples.NAME.
EXAMPLES := dht chord overlays dynamo cassandra pipeline swarm ledger shop queues orders cart twissandra single_table model_share
NEEDS_swarm := $(VENV)/.swarm
NEEDS_ledger := $(VENV)/.ledger
NEEDS_shop := $(VENV)/.shop
NEEDS_orders := $(VENV)/.quix
PROGRAM_dht := -m examples.chapter.dht
PROGRAM_chord := -m examples.chapter.chord
PROGRAM_overlays := -m examples.chapter.overlays
PROGRAM_dynamo := -m examples.cart.story
PROGRAM_cassandra := -m examples.twissandra.story
PROGRAM_swarm := -m examples.swarm --python $(VENV)/swarm/bin/python
PROGRAM_ledger := examples/ledger/story.py
PROGRAM_shop := examples/shop/story.py
PROGRAM_queues := -m examples.orders.styles
PROGRAM_orders := -m examples.orders --quix $(VENV)/quix/bin/python

.PHONY: example retries races shop-up shop ledger shop-test

##@ Run the examples

example: $(VENV)/.tools $(NEEDS_$(NAME))  ## Run an example on a ring of its own, such as NAME=chord; examples/README.md lists them
	$(if $(filter $(NAME),$(EXAMPLES)),,$(error There is no example "$(NAME)": use one of $(EXAMPLES)))
	@exec $(BIN)/python $(or $(PROGRAM_$(NAME)),-m examples.$(NAME)) $(ARGS)

retries: $(VENV)/.test  ## Find the eleven bugs of examples/retries with pytest --anel-explore
	cd examples/retries && ../../$(BIN)/python -m pytest -q --anel-explore $(ARGS) || [ $$? = 1 ]  # 1: it has found bugs.

races: $(VENV)/.test  ## Find the ten races of examples/races with pytest --anel-races
	cd examples/races && ../../$(BIN)/python -m pytest -q --anel-races $(ARGS) || [ $$? = 1 ]  # 1: it has found races.

shop-up: $(VENV)/.shop $(VENV)/.basket  ## Run the shop of examples/shop until Ctrl-C
	@$(PROGRAMS) traefik
	@exec $(BIN)/python examples/shop/up.py $(ARGS)

shop: $(VENV)/.shop $(VENV)/.basket  ## The shop as one program and as services: measured and broken
	@$(PROGRAMS) traefik etcd redis-server
	@$(BIN)/python examples/shop/measure.py $(ARGS)

BESIDE_BTCD := $(findstring -m btcd,$(ARGS))
ledger: $(VENV)/$(if $(BESIDE_BTCD),.wallet,.ledger)  ## The Bitcoin ledger of examples/ledger; ARGS="-m btcd" beside btcd and a wallet
	cd examples/ledger && ../../$(BIN)/python -m pytest -q $(ARGS)

shop-test: $(VENV)/.shop  ## The quick test of examples/shop
	cd examples/shop && ../../$(BIN)/python -m pytest -q -c /dev/null --rootdir . -p no:cacheprovider $(ARGS)

# What the examples install.

$(VENV)/.ledger: $(VENV)/.runtime examples/ledger/pyproject.toml
	@echo "Installing the ledger into $(VENV)"
	@$(INSTALL) --group ledger
	@$(INSTALL) --no-deps --no-build-isolation --editable examples/ledger
	@touch $@

$(VENV)/.quix: $(VENV)/.made examples/orders/requirements.txt
	@echo "Installing Quix Streams into $(VENV)/quix"
	@$(BIN)/python -m venv $(VENV)/quix
	@$(VENV)/quix/bin/pip install --quiet --disable-pip-version-check -r examples/orders/requirements.txt
	@touch $@

$(VENV)/.wallet: $(VENV)/.ledger
	@echo "Installing the ledger's wallet into $(VENV)"
	@$(INSTALL) --group wallet
	@touch $@

$(VENV)/.basket: $(VENV)/.made examples/shop/basket/package-lock.json
	@$(PROGRAMS) node npm
	@cd examples/shop/basket && PATH="$$PATH:$(CURDIR)/$(BIN)" npm ci --no-audit --no-fund --silent
	@touch $@
