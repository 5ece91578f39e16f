name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        parts:
          - test-all pythons check
          - process
          - promises howtos
          - compare clients ledger shop-test browser
          - sim
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The rolling upgrades start earlier releases from the history.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: actions/setup-go@v5
        with:
          go-version: "1.25"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: "20"
      - uses: mamba-org/setup-micromamba@v2 # It installs Traefik, Helm and redis-server.
      - name: Install the programs that the tests run
        run: |
          sudo apt-get -qq update
          sudo apt-get -qq install --no-install-recommends \
            redis-tools kcat strace haproxy
          sudo systemctl stop haproxy
      - run: .ci/run ${{ matrix.parts }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: times of ${{ matrix.parts }}
          path: build/ci

  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - run: python -m pip wheel --no-deps --wheel-dir dist .
      - uses: actions/upload-artifact@v4
        with:
          name: wheel
          path: dist/*.whl

  fixtures:
    needs: wheel
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.autocrlf false # Tests compare output with the manual.
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - uses: actions/download-artifact@v4
        with:
          name: wheel
          path: dist
      - name: Install the wheel in place of the source
        run: |
          rm -r src
          python -m pip install -r requirements/test.txt dist/*.whl
      # These runners have no redis-server to compare with; the job linux runs those tests.
      - run: python -m tools.systems here --no-skips -m "not redis_server"
