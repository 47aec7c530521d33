#!/bin/sh
# host.sh SOURCE PROGRAM [SERVER VERSION]: turns a mount namespace with an empty /run into a fresh Debian host with
# disks in memory. The folder SERVER becomes its only installation of PostgreSQL.
set -eu
mkdir /run/home /run/source /run/tools /run/etc /run/etc.work
mount --bind -o ro "$1" /run/source

# A development build is too large to be copied to each host, and the user postgres may not reach its folder.
touch /run/program
mount --bind "$2" /run/program
printf '#!/bin/sh\nexec /run/program "$@"\n' >/run/tools/headcount
cp /run/source/tests/tests/it/postgres/systemctl /run/tools
chmod 755 /run/tools/*

if [ $# -gt 2 ]; then
    mkdir /run/server
    mount --bind "$3" /run/server
    mount -t tmpfs -o mode=755 tmpfs /usr/lib/postgresql
    mkdir "/usr/lib/postgresql/$4"
    mount --bind /run/server "/usr/lib/postgresql/$4"
fi

mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work overlay /etc
mkdir -p /etc/headcount /etc/postgresql /etc/systemd/system
for folder in /etc/headcount /etc/postgresql /etc/systemd/system /etc/ssl/private /usr/local /var/lib /var/log; do
    mount -t tmpfs -o mode=755 tmpfs $folder
done
mkdir /usr/local/bin
install -d -o postgres -g postgres /etc/postgresql /var/lib/postgresql /var/log/postgresql /run/postgresql
# As Debian's installer does, the own name has an address of this host alone.
printf '127.0.0.1 localhost\n127.0.1.1 %s\n10.99.0.1 pg1\n10.99.0.2 pg2\n10.99.0.3 pg3\n' "$(hostname)" >/etc/hosts

key=/etc/ssl/private/ssl-cert-snakeoil.key
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$(hostname)" \
    -keyout $key -out /etc/ssl/certs/ssl-cert-snakeoil.pem 2>/dev/null
chgrp ssl-cert $key
chmod 640 $key
# Small servers start and copy quickly.
cat /usr/share/postgresql-common/createcluster.conf - >/etc/postgresql-common/createcluster.conf <<END
shared_buffers = 8MB
END
