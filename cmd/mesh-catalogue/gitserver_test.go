package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestProgramRequiresTokensAndPollsItsOwnServer(t *testing.T) {
	t.Parallel()
	database, repo, mesh := testenv.Database(t), testenv.Git(t), issuer.New([]byte("key"))
	repo.Write("module.json", `{"name": "one"}`)
	hash := repo.Commit("first")
	root, dir := filepath.Dir(repo.Bare), t.TempDir()
	secret, err := mesh.GitServerSecret("127.0.0.1")
	check(t, err)
	check(t, os.WriteFile(dir+"/secret", secret, 0o600))
	check(t, os.WriteFile(dir+"/token", []byte("scraper\n"), 0o600))
	check(t, os.MkdirAll(root+"/go-proxy", 0o700))
	check(t, os.WriteFile(root+"/go-proxy/list", nil, 0o600))
	p := startProgram(t, 2, "--database-credential", writeDatabaseCredentialFile(t, database), "--poll", "1s", "--dir", dir,
		"--listen-metrics", "127.0.0.1:0", "--metrics-auth", "--metrics-token-file", dir+"/token",
		"--serve", "127.0.0.1:0", "--serve-root", root, "--serve-auth", "--serve-secret", dir+"/secret")
	server, metrics := p.addresses["repositories"], "http://"+p.addresses["metrics"]
	eventually(t, "ready", func() bool { status, _ := get(t, p.addresses["metrics"]+"/readyz"); return status == http.StatusOK })

	access, err := mesh.GitAccess()
	check(t, err)
	credential, roots := access.Credential(time.Now().Add(time.Hour)), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(credential.CA))
	client := http.Client{Timeout: testenv.Timeout, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	login, refs := "mesh:"+credential.Password+"@", "/"+filepath.Base(repo.Bare)+"/info/refs?service=git-upload-pack"
	for url, want := range map[string]int{
		"https://" + login + server + refs:         http.StatusOK,
		"https://" + server + refs:                 http.StatusUnauthorized,
		"https://mesh:wrong@" + server + refs:      http.StatusUnauthorized,
		"http://" + login + server + refs:          http.StatusForbidden,
		"http://" + server + "/go-proxy/.." + refs: http.StatusForbidden,
		"http://" + server + "/go-proxy/list":      http.StatusOK,
		metrics + "/metrics":                       http.StatusUnauthorized,
		metrics + "/metrics?token=wrong":           http.StatusUnauthorized,
		metrics + "/metrics?token=scraper":         http.StatusOK,
		metrics + "/healthz":                       http.StatusOK,
	} {
		response, err := client.Get(url)
		check(t, err)
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("GET %s = %d, want %d", url, response.StatusCode, want)
		}
	}

	// This is the URL of a repository that was added before the server required TLS.
	conn, err := pgx.Connect(t.Context(), database)
	check(t, err)
	defer conn.Close(t.Context())
	_, err = conn.Exec(t.Context(), `SELECT catalogue.request_add_repository($1, '', '')`, "http://"+server+"/"+filepath.Base(repo.Bare))
	check(t, err)
	eventually(t, "the commit is recorded", func() bool {
		found, err := conn.Exec(t.Context(), `SELECT FROM catalogue.sources WHERE module = 'one' AND commit = $1`, hash)
		return err == nil && found.RowsAffected() == 1
	})
}

// An older controller generates a random value for the secret.
func TestProgramServesPlainHTTPWithoutIssuedSecret(t *testing.T) {
	t.Parallel()
	repo, dir := testenv.Git(t), t.TempDir()
	repo.Commit("first")
	check(t, os.WriteFile(dir+"/secret", []byte("random"), 0o600))
	p := startProgram(t, 1, "--database-credential", writeDatabaseCredentialFile(t, testenv.Database(t)), "--dir", dir,
		"--serve", "127.0.0.1:0", "--serve-root", filepath.Dir(repo.Bare), "--serve-auth=false", "--serve-secret", dir+"/secret")
	if status, text := get(t, p.addresses["repositories"]+"/"+filepath.Base(repo.Bare)+"/info/refs?service=git-upload-pack"); status != http.StatusOK {
		t.Errorf("anonymous request = %d %s, want 200", status, text)
	}
}
