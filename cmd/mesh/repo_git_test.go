package main

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// serveWithTokens serves the fixture's repository as a catalogue does, with the secret that the controller pushes to it.
func (p *pipelineFixture) serveWithTokens(repositories http.Handler) catalogue.GitServer {
	p.t.Helper()
	p.Hold(builtResult("catalogue", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"git-server": {Path: "/etc/mesh/catalogue/secrets/git-server.pem"}}
	}))
	n, pushed := p.Join("first"), make(chan schema.Sealed, 16)
	n.Listen(func(d schema.Declaration) {
		for _, r := range d.Resources {
			if r.ID == "catalogue/secret.git-server" {
				pushed <- *r.Sealed
			}
		}
		n.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
	})
	p.run("assign", "catalogue", "--node", "first").wantExit(exitDone)
	p.run("push", "first", "-y").wantExit(exitDone)
	if len(pushed) == 0 {
		p.t.Fatal("the declaration has no secret git-server")
	}
	text, err := pki.Open(n.Sealing, <-pushed)
	if err != nil {
		p.t.Fatal(err)
	}
	secret, err := issuer.ParseGitServer(text)
	if err != nil {
		p.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		p.t.Fatal(err)
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		accepts := func(password string) bool { return secret.For(r.URL.Path).Accepts(password, time.Now()) }
		gitserve.RequirePassword(accepts, repositories).ServeHTTP(w, r)
	})}
	listener = gitserve.AcceptTLS(server, listener, secret.Certificate)
	go func() { _ = server.Serve(listener) }()
	p.t.Cleanup(func() { _ = server.Close() })
	return catalogue.GitServer{Addresses: []string{listener.Addr().String()}, Access: &secret.GitAccess}
}

func TestLongBuiltInGitServerNeedsNoManualCredential(t *testing.T) {
	p := newPipelineFixture(t)
	server := p.serveWithTokens(&gitserve.Handler{Root: filepath.Dir(p.repo.Bare)})
	p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.GitServer = server })
	p.startBuilder("n1")
	url := "http://" + server.Addresses[0] + "/" + filepath.Base(p.repo.Bare) // as in a mesh that was tightened later
	p.run("repo", "add", url).wantExit(exitDone)
	p.waitForState(url, "ok")
	p.buildAndVerify()

	clone := filepath.Join(t.TempDir(), "clone")
	p.run("repo", "git", "clone", "--quiet", url, clone).wantExit(exitDone)
	if text, err := os.ReadFile(clone + "/site/files/index.html"); string(text) != "first" {
		t.Errorf("cloned file = %q, %v; want first", text, err)
	}
	p.run("repo", "git", "clone", url+".missing", clone+"2").wantExit(exitFailed).wantStderr("not found")
}
