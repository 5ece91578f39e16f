#!/bin/sh
# Print the Pythons of this machine that can run Anel, newest first, one a line: version, path.
#
# A Python fits when it is CPython 3.11 to 3.14 and can make a virtual environment; newer ones lack
# wheels of rocksdict and lz4. NEWEST=3.13 lowers that bound. Version managers put scripts on the
# PATH that cannot run, so each candidate is asked.
#
#   tools/find_python.sh                  all that fit
#   tools/find_python.sh --first [DIR]    the path of the one to take. If there is none, uv or
#                                         micromamba installs one into DIR; failing that, the
#                                         script says what to install, and fails.
#
# The one to take is the newest that was built with optimisations: one without, as version managers
# build them unless told otherwise, is up to a quarter slower.

NEWEST=${NEWEST:-3.14}
INSTALLED=$NEWEST

ask='import platform, sys
fits = (3, 11) <= sys.version_info[:2] <= (3, '${NEWEST#3.}') and platform.python_implementation() == "CPython"
sys.exit(0 if fits and not print("%d.%d" % sys.version_info[:2], sys.executable) else 1)'

is_optimised='import sys, sysconfig
built = sysconfig.get_config_var("CONFIG_ARGS") or ""
distribution = sys.base_prefix == "/usr"  # Whose build scripts do what the option asks for.
sys.exit(0 if distribution or "--enable-optimizations" in built else 1)'

candidates() {
    for version in 3.14 3.13 3.12 3.11; do
        command -v "python$version"
        ls "${PYENV_ROOT:-$HOME/.pyenv}"/versions/"$version".*/bin/"python$version" 2>/dev/null
    done
    command -v python3
    command -v python
    [ -z "$folder" ] || echo "$folder/interpreter/bin/python$INSTALLED"
}

from_uv() {
    UV_PYTHON_INSTALL_DIR="$folder/interpreter" uv run --no-project --python "$INSTALLED" \
        python -c 'import sys; print(sys._base_executable)'
}

from_micromamba() {
    rm -rf "$folder/interpreter" # Ctrl-C may have left a part of it.
    micromamba create -y -q -p "$folder/interpreter" -c conda-forge "python=$INSTALLED" >/dev/null &&
        echo "$folder/interpreter/bin/python$INSTALLED"
}

fitting() {
    candidates | while read -r candidate; do
        found=$("$candidate" -c "$ask" 2>/dev/null </dev/null) || continue
        version=${found%% *}
        case "$seen" in *" $version "*) continue ;; esac
        "${found#* }" -c "import ensurepip, venv" 2>/dev/null </dev/null || continue
        seen="$seen $version "
        echo "$found"
    done
}

case $2 in "" | /*) folder=$2 ;; *) folder=$PWD/$2 ;; esac

if [ "$1" != "--first" ]; then
    fitting
    exit
fi

found=$(fitting)
if [ -n "$found" ]; then
    first=$(echo "$found" | while read -r _ path; do
        "$path" -c "$is_optimised" 2>/dev/null </dev/null && echo "$path" && break
    done)
    if [ -z "$first" ]; then
        first=$(echo "$found" | head -n 1)
        first=${first#* }
        echo "No Python here was built with optimisations: Anel will be up to a quarter slower." >&2
    fi
    echo "$first"
    exit
fi
for installer in uv micromamba; do
    if [ -n "$folder" ] && command -v $installer >/dev/null; then
        echo "No Python from 3.11 to $NEWEST with venv is here, so $installer installs $INSTALLED into $2" >&2
        "from_$installer" </dev/null && exit
    fi
done
found=$(candidates | while read -r c; do "$c" -c "$ask" 2>/dev/null </dev/null; done | head -n 1)
if [ -n "$found" ]; then
    echo "${found#* } cannot make virtual environments (ensurepip is missing). Install it:" >&2
    echo "    sudo apt-get install python${found%% *}-venv" >&2
else
    has=$(python3 --version 2>/dev/null) && has=", only $has"
    echo "Anel needs CPython 3.11 to $NEWEST with venv, and found none$has. Install one of these, and run make again:" >&2
    echo "    your system's Python, if it is one of those: sudo apt-get install python3 python3-venv" >&2
    echo "    uv (https://docs.astral.sh/uv/) or micromamba, which make then uses to get Python $INSTALLED" >&2
fi
exit 1
