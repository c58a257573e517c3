# Runs four databases in /data. In each, the accounts must add up to the transfers.
set -eu
PATH=$(echo /usr/lib/postgresql/*/bin | tr ' ' :):/usr/sbin:/usr/bin
banks="wal journal postgres mariadb"

sql() {
  case $1 in
  wal | journal) sqlite3 -bail "/data/$1.db" ;;
  postgres) psql -XqAt -v ON_ERROR_STOP=1 -h /tmp -U nobody postgres ;;
  mariadb) mariadb --no-defaults -NB -S /tmp/mariadb.sock test ;;
  esac
}

as_nobody() { setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; }

transfers() {
  n=0
  while [ ! -e /tmp/stop ]; do
    n=$((n + 1))
    echo "BEGIN; UPDATE accounts SET balance = balance + 1 WHERE id IN ($((n * 37 % 5000)), $((5000 + n * 91 % 5000)));"
    echo "INSERT INTO transfers VALUES (2); COMMIT;"
    if [ "$1" = postgres ] && [ $((n % 20)) = 0 ]; then echo "CHECKPOINT;"; fi
    sleep 0.03
  done
}

case $1 in
serve)
  innodb="--no-defaults --datadir=/data/mariadb --innodb-log-file-size=8M"
  if [ ! -e /data/postgres ]; then
    chmod 777 /data
    as_nobody initdb --no-sync /data/postgres
    as_nobody mariadb-install-db $innodb --force
  fi
  rm -f /data/postgres/postmaster.pid # unlike in PostgreSQL's image, another process may have that number
  as_nobody postgres -D /data/postgres -k /tmp -h '' &
  as_nobody mariadbd $innodb --skip-networking --skip-grant-tables --socket=/tmp/mariadb.sock --pid-file=/tmp/mariadb.pid &
  trap exit TERM
  wait
  ;;
ready) for bank in postgres mariadb; do echo "SELECT 1" | sql $bank; done ;;
create)
  echo "PRAGMA journal_mode = WAL;" | sql wal
  echo "CREATE EXTENSION amcheck" | sql postgres
  for bank in $banks; do
    sql "$bank" <<SQL
CREATE TABLE accounts (id int PRIMARY KEY, balance int, padding text); CREATE INDEX balances ON accounts (balance);
CREATE TABLE transfers (amount int); INSERT INTO transfers VALUES (0);
INSERT INTO accounts WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 99)
  SELECT 100 * a.i + b.i, 0, '$(printf %0500d 0)' FROM n a, n b;
SQL
  done
  ;;
write) transfers "$2" | sql "$2" ;;
stop) touch /tmp/stop ;;
check)
  for bank in wal journal; do echo "PRAGMA integrity_check;" | sql $bank; done
  pg_amcheck -h /tmp -U nobody --heapallindexed -s public postgres && echo ok
  echo "CHECK TABLE accounts, transfers EXTENDED" | sql mariadb | cut -f4
  for bank in $banks; do
    echo "SELECT count(*) FROM accounts; SELECT nullif(sum(balance), 0) - (SELECT sum(amount) FROM transfers) FROM accounts;" | sql "$bank"
  done
  ;;
esac
