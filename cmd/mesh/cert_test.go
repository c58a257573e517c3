package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
)

func TestCertAndRouteCommands(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	ca, err := pki.NewCA("company")
	if err != nil {
		t.Fatal(err)
	}
	issue := func(hosts ...string) string {
		file := filepath.Join(t.TempDir(), "combined.pem")
		chain, key, err := ca.Issue("server", hosts)
		if err := errors.Join(err, os.WriteFile(file, append(chain, key...), 0o600)); err != nil {
			t.Fatal(err)
		}
		return file
	}
	wildcard, nameless := issue("*.example.test"), issue()
	m.run("cert", "ca").wantExit(0).wantStdout("BEGIN CERTIFICATE")
	m.run("cert", "put", "own", "--chain", wildcard, "--key", nameless).wantStderr("does not match")
	m.run("cert", "put", "own", "--chain", nameless, "--key", nameless).wantStderr("no DNS name")
	m.run("cert", "put", "own", "--chain", wildcard, "--key", wildcard).wantExit(0)
	m.run("cert", "renew", "shop.example.test").wantStderr("does not renew", "mesh cert put own")

	const directory = "https://acme.invalid/directory" // never contacted, because there are no routes
	m.run("cert", "acme", directory).wantStderr("--agree-tos")
	m.run("cert", "acme", "letsencrypt", "--agree-tos").wantStderr("https URL")
	m.run("cert", "acme", directory, "--agree-tos", "--eab-key-id", "id").wantStderr("base64url key")
	m.run("cert", "acme", directory, "--agree-tos").wantExit(0)
	m.run("cert", "ls").wantStdout("supplied", "*.example.test", directory)
	m.run("cert", "acme", "off").wantExit(0)
	m.run("cert", "rm", "own").wantExit(0)
	if listed := m.run("cert", "ls").wantStdout("no certificates"); listed.countLines("ACME") > 0 {
		t.Error("ACME is still on")
	}

	m.run("route", "share", "Example.test", "site").wantStderr("not a valid host name")
	m.run("route", "share", "example.test", "site", "api").wantExit(0)
	m.run("route", "ls").wantStdout("no routes", "example.test is shared by api, site")
	m.run("route", "unshare", "example.test").wantExit(0)
}
