//go:build compat

package compat

import (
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
