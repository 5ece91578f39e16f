#!/bin/sh
# Usage: install_programs.sh VENV PROGRAM...
# Installs the programs that this machine lacks from conda-forge, and links them into VENV/bin.
# Only promtool, which conda-forge lacks, comes from the system's packages.
set -eu
venv=$1
shift

REDIS=7.2.11 # The tests compare Anel with it, and with Valkey 9 for later commands.

is_redis() {
    "$1" --version 2>/dev/null | grep -qF " v=$REDIS "
}

is_in() {
    case $2 in
        redis-server) is_redis "$1/$2" ;;
        *) [ -x "$1/$2" ] ;;
    esac
}

is_on_path() {
    case $1 in
        redis-server) is_redis "$1" ;;
        aws) aws --version 2>/dev/null | grep -q '^aws-cli/2' ;; # Version 1 has the same name.
        mc) mc --version 2>/dev/null | grep -q MinIO ;;            # So has Midnight Commander.
        valkey-server) valkey-server --version 2>/dev/null | grep -qF " v=9." ;;
        tofu) false ;; # The tests look for its provider beside it.
        *) command -v "$1" >/dev/null ;;
    esac
}

# The package is only unpacked: installing it would need root, and start a Prometheus.
unpack_promtool() {
    if ! command -v apt-get >/dev/null; then
        echo "promtool is missing: install it from a release of Prometheus" >&2
        exit 1
    fi
    echo "Unpacking promtool into $venv"
    if [ "$(id -u)" = 0 ]; then apt-get -qq update; fi
    package=prometheus # Up to Debian 12, promtool has no package of its own.
    if apt-cache show promtool 2>/dev/null | grep -q '^Package:'; then package=promtool; fi
    folder=$(mktemp -d)
    (cd "$folder" && apt-get -qq download "$package" && dpkg-deb --extract ./*.deb .)
    mv "$folder/usr/bin/promtool" "$venv/bin/"
    rm -r "$folder"
}

advice_for() {
    case $1 in
        redis-cli | redis-benchmark) debian=redis-tools ;;
        etcd) debian=etcd-server ;;
        aws) debian=awscli ;;
        rclone | restic) debian=$1 ;;
        *) debian= ;; # Debian lacks it, or has another release than the tests need.
    esac
    if [ "$1" = node ] || [ "$1" = npm ]; then
        echo "install Node.js 26 with npm, or install micromamba"
    elif [ -n "$debian" ]; then
        echo "install it (on Debian: sudo apt-get install $debian), or install micromamba"
    else
        echo "install micromamba, through which make gets it from conda-forge"
    fi
}

for program; do
    if is_on_path "$program" || is_in "$venv/bin" "$program"; then
        continue
    fi
    if [ "$program" = promtool ]; then
        unpack_promtool
        continue
    fi
    case $program in
        traefik) package=traefik=3.7 ;;
        helm) package=kubernetes-helm=4 ;;
        aws) package=awscli=2 ;;
        mc) package=minio-client ;;
        minio) package=minio-server ;;
        garage) package=garage=2 ;;
        weed) package=seaweedfs=4 ;;
        tofu) package="opentofu terraform-provider-aws=6.46" ;;
        redis-*) package=redis-server=$REDIS ;;
        valkey-server) package=valkey-server=9 ;;
        node | npm) package=nodejs=26 ;;
        go) package=go-nocgo ;; # It fetches the release that a go.mod names.
        *) package=$program ;;
    esac
    home=programs
    if [ "$program" = valkey-server ]; then home=valkey; fi # It brings a redis-server of its own.
    if ! is_in "$venv/$home/bin" "$program"; then
        if ! command -v micromamba >/dev/null; then
            echo "$program is missing: $(advice_for "$program"), and run make again" >&2
            exit 1
        fi
        echo "Installing $package into $venv"
        if [ -d "$venv/$home/conda-meta" ]; then verb=install; else verb=create; fi
        micromamba "$verb" -y -q -p "$PWD/$venv/$home" -c conda-forge $package >/dev/null
    fi
    ln -sf "../$home/bin/$program" "$venv/bin/$program"
done
