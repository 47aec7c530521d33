#!/bin/sh
# host.sh SOURCE PROGRAM FOLDER: turns a mount namespace with an empty /run into a host on which the package is
# installed. All hosts share FOLDER, whose file `hosts` stands in for the DNS.
set -eu
mkdir /run/tools /run/etc /run/etc.work /run/site
mount --bind "$3" /run/site
ln -s "$2" /run/tools/headcount
cp "$1/tests/tests/it/routines/systemctl" /run/tools
cp "$1/deploy/systemd/headcount.service" /run

mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work overlay /etc
mkdir -p /etc/headcount
for folder in /etc/headcount /var/lib /var/log /dev/shm; do
    mount -t tmpfs tmpfs $folder
done
rm -f /etc/hosts /etc/resolv.conf
ln -s /run/site/hosts /etc/hosts
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
# Otherwise glibc may return only a name's first address in /etc/hosts.
echo 'multi on' >/etc/host.conf
