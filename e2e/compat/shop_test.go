//go:build compat

package compat

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
)

// The shop's host names. The mesh's CA issues the certificate of the first, and the test supplies that of the second.
const (
	issuedHost   = "shop.example.org"
	suppliedHost = "supplied.example.org"
)

// shop is the application of testdata/shop.txtar in an installation.
type shop struct{ ingress }

// deployShop deploys the shop with its database server and an ingress.
func (in *installation) deployShop() shop {
	s := shop{in.assignIngress()}
	s.runMesh("build", "shop", "postgres")
	s.runMesh("assign", "shop", "--node", node)
	s.runShell("printf given-value | mesh secret give shop api-key")

	chain, key := filepath.Join(s.t.TempDir(), "chain.pem"), filepath.Join(s.t.TempDir(), "key.pem")
	mustRun(s.t, ".", "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90", "-out", chain, "-keyout", key,
		"-subj", "/CN="+suppliedHost, "-addext", "subjectAltName=DNS:"+suppliedHost)
	s.runMesh("cert", "put", "supplied", "--chain", chain, "--key", key)

	s.runMesh("deploy", "shop")
	s.roots.AppendCertsFromPEM([]byte(s.runMesh("cert", "ca") + "\n" + readFile(s.t, chain)))
	return s
}

// deployNewVersion commits and deploys a change, and checks that both routes serve it.
func (s shop) deployNewVersion(version string) {
	s.t.Helper()
	s.writeAppFile("shop/version", version)
	s.commitAndPushApps()
	s.runMesh("deploy", "shop")
	for _, host := range []string{issuedHost, suppliedHost} {
		served, _ := s.get(host)
		assertEqual(s.t, "version at "+host, served, version)
	}
}

func (s shop) runInContainer(script string) string {
	s.t.Helper()
	return s.runMesh("exec", "shop", "--", "sh", "-ec", script)
}

func (s shop) query(sql string) string {
	s.t.Helper()
	return s.runSQL(s.runInContainer(`echo "$DATABASE_URL"`), sql)
}

// writeData adds rows and files, and changes the earlier ones. Their contents depend only on the seed.
func (s shop) writeData(seed int) {
	s.t.Helper()
	s.query(fmt.Sprintf(`CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text);
DELETE FROM orders WHERE id %% 7 = 0;
INSERT INTO orders (item) SELECT md5('%d:' || n) FROM generate_series(1, 10000) n`, seed))
	s.runInContainer(fmt.Sprintf(`seed=%d
mkdir -p /data/private
seq $seed 200000 >/data/private/numbers
echo $seed >/data/file-$seed
ln -sf file-$seed /data/latest
chown -R 1234:1234 /data/private
chmod 710 /data/private`, seed))
}

// shopState is everything about the shop that an upgrade must preserve.
type shopState struct{ volume, database, secrets, certificates string }

func (s shop) state() shopState {
	s.t.Helper()
	state := shopState{
		volume: s.runInContainer(`find /data -type f | sort | xargs sha256sum; find /data | sort | xargs stat -c '%N %u:%g %a'`),
		database: s.query(`SELECT count(*), md5(string_agg(id || item, '' ORDER BY id)), (SELECT last_value FROM orders_id_seq)
FROM orders`),
		secrets: s.runInContainer(`echo "${COOKIE_KEY:?} ${API_KEY:?}"`),
	}
	for _, host := range []string{issuedHost, suppliedHost} {
		_, certificate := s.get(host)
		state.certificates += fmt.Sprintf("%s %x\n", host, sha256.Sum256(certificate.Raw))
	}
	return state
}

func (s shop) assertState(when string, want shopState) {
	s.t.Helper()
	got := s.state()
	assertEqual(s.t, "checksums of the volume "+when, got.volume, want.volume)
	assertEqual(s.t, "checksum of the database "+when, got.database, want.database)
	assertEqual(s.t, "shared secrets "+when, got.secrets, want.secrets)
	assertEqual(s.t, "certificates "+when, got.certificates, want.certificates)
}
