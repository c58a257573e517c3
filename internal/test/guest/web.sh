# Usage: web.sh DIR
# Builds DIR/debian.tar.gz, a root file system with Debian's Apache, PHP, Composer, Hugo and nginx, and the paths and commands that
# their official images document. It has the packages that a generated Dockerfile installs, and no apt sources.
set -euo pipefail
cd "$1"
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $suite" 'Component: main' | awk '/^http/ && !seen++')
proxy=$(apt-config dump --format '%v' Acquire::http::Proxy)
apt-config dump --no-empty Acquire::http Acquire::https Acquire::Check-Date Acquire::Check-Valid-Until >apt.conf
http_proxy=${proxy:-${http_proxy:-}} mmdebstrap --quiet --variant=apt --aptopt="$PWD/apt.conf" \
  --include=apache2,libapache2-mod-php,php-cli,composer,unzip,libpq-dev,hugo,nginx-light \
  --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --dpkgopt='path-exclude=/usr/share/man/*' "$suite" root ${mirror:+"$mirror"}
cd root
rm -f etc/apt/apt.conf.d/99mmdebstrap etc/nginx/sites-enabled/default var/www/html/*
: >etc/apt/sources.list

# The official image has no php.ini until a Dockerfile copies one. Debian's PHP always has pcntl, so a setting hides it.
mkdir -p usr/local/etc/php/conf.d
cp usr/lib/php/*/php.ini-production usr/local/etc/php/
rm etc/php/*/*/php.ini
echo 'disable_functions=pcntl_signal,pcntl_async_signals' >usr/local/etc/php/conf.d/without-pcntl.ini
cat >usr/local/bin/docker-php-ext-install <<'END'
#!/bin/sh
for extension; do rm -f "$PHP_INI_DIR/conf.d/without-$extension.ini"; done
END
cat >usr/local/bin/apache2-foreground <<'END'
#!/bin/sh
. /etc/apache2/envvars
mkdir -p "$APACHE_RUN_DIR" "$APACHE_LOCK_DIR"
exec apache2 -DFOREGROUND
END
chmod +x usr/local/bin/*
ln -s /usr/share/php usr/local/share/ # Debian's composer finds its library relative to itself, also after a copy
printf 'DirectoryIndex index.php index.html\n<Directory /var/www/>\nOptions -Indexes\nAllowOverride All\n</Directory>\n' \
  >etc/apache2/conf-enabled/docker-php.conf
cd ..
tar -c -C root . | gzip -1 >debian.tar.gz
rm -r --one-file-system root apt.conf
