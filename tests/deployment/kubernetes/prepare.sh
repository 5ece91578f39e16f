#!/bin/bash
# Usage: prepare.sh FOLDER
# Puts the programs and images that cluster.sh needs into FOLDER. Nothing is installed on the machine, and a second run
# builds only what has changed. Needs root, Debian 12 with current package lists, and micromamba.
set -euo pipefail
checkout=$(realpath "$(dirname "$0")/../../..")
mkdir -p "$1" && cd "$1"

if [ ! -x conda/bin/helm ]; then
    micromamba create -q -y -p "$PWD/conda" --override-channels -c conda-forge \
        kubernetes-{server,node,client}=1.34 kubernetes-helm=4 coredns etcd
fi
if [ ! -x deb/usr/sbin/nft ]; then
    apt-get download -qq containerd runc containernetworking-plugins catatonit debootstrap \
        buildah libgpgme11 libassuan0 libsubid4 libdevmapper1.02.1 \
        nftables libnftables1 libnftnl11 libjansson4 libedit2
    for package in *.deb; do dpkg -x "$package" deb && rm "$package"; done
fi
PATH=$PWD/deb/usr/bin:$PWD/deb/usr/sbin:$PATH:/usr/sbin
# These programs find their libraries through a cache that only they see. LD_LIBRARY_PATH would not do, because buildah
# starts itself again with an empty environment.
ldconfig -X -C "$PWD/ld.so.cache" "$PWD"/deb/{usr/,}lib/*-linux-gnu

# No registry is asked: the base is made from the releases of Debian and Python that the Containerfile names, with Debian's
# packages and conda-forge's Python. It trusts the authorities that this machine does.
read -r python debian <<<"$(sed -n 's/^ARG BASE=.*python:\([0-9.]*\)-slim-\([a-z]*\)$/\1 \2/p' "$checkout/deploy/Containerfile")"
: "${debian:?deploy/Containerfile names no releases of Python and Debian as its base}"
if [ ! -f "$debian/etc/pip.conf" ]; then
    rm -rf "$debian"
    DEBOOTSTRAP_DIR=$PWD/deb/usr/share/debootstrap unshare --mount debootstrap --variant=minbase "$debian" "$debian" >debootstrap.log
    rm "$debian"/var/cache/apt/archives/*.deb
    cp /etc/ssl/certs/ca-certificates.crt "$debian/etc/pip-ca.crt"
    printf '[global]\ncert = /etc/pip-ca.crt\n' >"$debian/etc/pip.conf"
fi
[ -d "python-$python" ] || micromamba create -q -y -p "$PWD/python-$python" --relocate-prefix /usr/local --always-copy \
    --override-channels -c conda-forge "python=$python"

echo '{"default": [{"type": "insecureAcceptAnything"}]}' >policy.json
in_store() {
    unshare --mount sh -c 'mount --bind ld.so.cache /etc/ld.so.cache && exec buildah "$@"' - \
        --root "$PWD/images" --runroot "$PWD/images-run" \
        --storage-driver overlay --storage-opt overlay.mountopt=nodev "$1" --signature-policy policy.json "${@:2}"
}
build() { # NAME CONTEXT OPTION...; an image with a tag is written to a file, if it has changed.
    local name=$1 context=$2 file=${1/:/-}
    echo "Building the image $name"
    in_store bud --layers --isolation chroot --pull-never --tag "localhost/$name" --iidfile new.id "${@:3}" "$context" >"$file.log"
    if ! cmp -s new.id "$file.id"; then
        rm -f "$file.tar"
        [[ $name != *:* ]] || in_store push -q "localhost/$name" "docker-archive:$file.tar:localhost/$name"
        mv new.id "$file.id"
    fi
}

[ -f "$debian.id" ] || build "$debian" "$debian" --file <(printf 'FROM scratch\nCOPY . /\n')
[ -f "python-$python.id" ] || build "python-$python" "python-$python" --file <(printf 'FROM localhost/%s\nCOPY . /usr/local\n' "$debian")
[ -f pause-1.id ] || build pause:1 deb/usr/bin --file <(printf 'FROM scratch\nCOPY catatonit /pause\nENTRYPOINT ["/pause", "-P"]\n')

rm -rf context && mkdir -p context/{new,old}
git -C "$checkout" ls-files -z -co --exclude-standard src constraints.txt pyproject.toml hatch_build.py README.md LICENSE |
    tar -C "$checkout" -c --null -T - --ignore-failed-read --mtime @0 | tar -x -C context/new
build anel:new context/new --build-arg "BASE=localhost/python-$python" --file "$checkout/deploy/Containerfile"

# Release 0.14 is built by its own Containerfile, on Debian's Python.
git -C "$checkout" archive f1a2eeab src requirements deploy/Containerfile pyproject.toml hatch_build.py README.md LICENSE |
    tar -x -C context/old
build anel:0.14 context/old --build-arg "BASE=localhost/$debian" --file "$PWD/context/old/deploy/Containerfile"
