package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// collectSecrets returns the installer's keys, the operator's token and every module's secrets, by file. It
// extracts the passwords from JSON credentials and URLs.
func (l testMesh) collectSecrets() map[string]string {
	l.t.Helper()
	found := map[string]string{}
	files, err := filepath.Glob(filepath.Join(shared.dir, "genesis/keys/*"))
	more, errMore := filepath.Glob(nodePath("/etc/mesh/*/secrets/*"))
	if err != nil || errMore != nil || len(files) < 8 || len(more) < 8 {
		l.t.Fatalf("found %d keys and %d secrets, want at least 8 of each: %v %v", len(files), len(more), err, errMore)
	}
	for _, file := range append(files, more...) {
		text, err := os.ReadFile(file)
		if err != nil {
			l.t.Fatal(err)
		}
		public := strings.Contains(string(text), "BEGIN CERTIFICATE") || strings.Contains(string(text), "BEGIN PUBLIC KEY")
		var c schema.Credential
		switch {
		case public:
		case json.Unmarshal(text, &c) == nil:
			if at, err := url.Parse(c.URL); err == nil {
				if password, ok := at.User.Password(); ok {
					found[file+" url"] = password
				}
			}
			if c.Password != "" {
				found[file] = c.Password
			}
		default:
			found[file] = strings.TrimSpace(string(text))
		}
	}
	return found
}

// collectAPIResponses calls every API query, sends invalid requests that contain the canary secrets, and
// returns all responses so that the caller can search them for leaks.
func (l testMesh) collectAPIResponses(canaries ...string) string {
	l.t.Helper()
	operator, err := apiclient.ReadContext(filepath.Join(shared.dir, "operator.json"))
	if err != nil {
		l.t.Fatal(err)
	}
	tls := pki.ClientConfig(operator.Fingerprint)
	tls.ServerName = pki.ControllerName
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: tls, DisableKeepAlives: true}}
	var output strings.Builder
	send := func(method, path, body string) []byte {
		request, err := http.NewRequestWithContext(l.t.Context(), method, operator.URL+path, strings.NewReader(body))
		if err != nil {
			l.t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+operator.Token)
		request.Header.Set("User-Agent", "mesh-test")
		response, err := client.Do(request)
		if err != nil {
			l.t.Fatal(err)
		}
		defer response.Body.Close()
		responseBody, err := io.ReadAll(response.Body)
		if err != nil {
			l.t.Fatal(err)
		}
		output.Write(responseBody)
		return responseBody
	}
	send(http.MethodGet, "/metrics", "")
	var document struct {
		Paths map[string]struct {
			Post struct {
				Kind string `json:"x-mesh-kind"`
			}
		}
	}
	if err := json.Unmarshal(send(http.MethodGet, "/api/openapi.json", ""), &document); err != nil {
		l.t.Fatal(err)
	}
	queries := 0
	for path, method := range document.Paths {
		if method.Post.Kind != "query" || strings.HasSuffix(path, "/watch") { // a watch would block
			continue
		}
		queries++
		for _, body := range []string{`{}`, `{"node":"` + node + `"}`, `{"nodes":["` + node + `"]}`,
			`{"module":"shop"}`, `{"module":"shop","node":"` + node + `"}`, `{"behind":true}`} {
			send(http.MethodPost, path, body)
		}
	}
	if queries < 10 {
		l.t.Fatalf("found %d query methods, want at least 10", queries)
	}
	for _, canary := range canaries {
		for _, body := range []string{
			`{"module":"nosuch","name":"licence","node":"` + node + `","value":"` + canary + `"}`,
			`{"module":"shop","name":"salt","node":"` + node + `","value":["` + canary + `"]}`,
			`{"module":"shop","name":"licence","value":"` + canary,
			canary,
		} {
			send(http.MethodPost, "/api/mesh/secrets/give", body)
		}
	}
	return output.String()
}

// collectLogs returns the logs of all the mesh's processes and containers.
func (l testMesh) collectLogs() string {
	l.t.Helper()
	output := shared.output.String()
	files := 0
	err := filepath.WalkDir(shared.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || (!strings.Contains(entry.Name(), ".log") && !strings.HasSuffix(entry.Name(), "journal.jsonl")) {
			return nil //nolint:nilerr // files may disappear during the walk
		}
		text, err := os.ReadFile(path)
		if err == nil {
			files++
			output += string(text)
		}
		return nil
	})
	if err != nil || files < 3 {
		l.t.Fatalf("found %d log files, want at least 3: %v", files, err)
	}
	for id := range strings.FieldsSeq(l.mustRun("docker", "ps", "-aq", "--filter", "label=mesh.node="+node)) {
		output += l.mustRun("sh", "-c", "docker logs "+id+" 2>&1")
	}
	return output
}

// dumpDatabase returns the mesh's database as SQL.
func (l testMesh) dumpDatabase() string {
	l.t.Helper()
	superuser, err := os.ReadFile(filepath.Join(shared.dir, "genesis/keys/superuser"))
	if err != nil {
		l.t.Fatal(err)
	}
	ports, err := os.ReadFile(filepath.Join(shared.dir, "genesis/ports.json"))
	var port struct{ Postgres int }
	if err == nil {
		err = json.Unmarshal(ports, &port)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	dump := exec.CommandContext(l.t.Context(), "pg_dump", "--inserts",
		fmt.Sprintf("postgres://postgres@%s:%d/mesh?sslmode=require", shared.address, port.Postgres))
	dump.Env = append(os.Environ(), "PGPASSWORD="+string(superuser))
	out, err := dump.Output()
	if err != nil || len(out) < 100_000 {
		l.t.Fatalf("pg_dump: %v, %d bytes", err, len(out))
	}
	return string(out)
}

// The test runs every operation that handles a secret. It then checks that none of the machine's secrets
// appears in API responses, CLI output, logs or the database.
func TestSecretsDoNotLeak(t *testing.T) {
	l := meshWithPostgres(t)
	const licence, token, password = "canary-of-a-licence/+ 1", "canary-of-a-repository-2", "canary-in-an-address-3"
	l.mustRun("sh", "-c", "printf '"+licence+"' | mesh secret give blog licence --node "+node)
	l.mustRun("mesh", "assign", "blog", "--node", node)
	clients := shared.gitURL + "/clients.git"
	l.mustRun("sh", "-c", "printf "+token+" | mesh repo credential "+clients+" --token-file -")
	output := ""
	for _, command := range []string{
		"mesh builder issue --node " + node, "mesh secret rotate blog postgresql --node " + node, "mesh plan " + node,
		"mesh push --behind -y", "mesh build blog", "mesh secret ls -o json", "mesh node show " + node + " -o json", "mesh doctor",
		"mesh repo add " + strings.Replace(clients, "://", "://git:"+password+"@", 1), "mesh repo credential " + clients,
		"mesh secret give blog nosuch --node " + node + " --file " + nodePath("/etc/mesh/blog/secrets/licence"),
	} {
		out, err := l.tryRun("sh", "-c", command+" 2>&1")
		output += fmt.Sprintln(out, err)
	}
	if text, err := os.ReadFile(nodePath("/etc/mesh/blog/secrets/licence")); err != nil || string(text) != licence {
		t.Fatalf("licence on the node = %q, %v; want the given value\n%s", text, err, output)
	}
	secrets := l.collectSecrets()
	secrets["a repository's token"], secrets["a password in an address"] = token, password
	places := map[string]string{
		"an API response": l.collectAPIResponses(licence, token), "CLI output": output, "the logs": l.collectLogs(), "the database": l.dumpDatabase(),
	}
	for name, secret := range secrets {
		if len(secret) < 16 {
			t.Errorf("%s has %d bytes, want at least 16", name, len(secret))
			continue
		}
		for where, text := range places {
			if form := testenv.FindSecret(text, secret); form != "" {
				at := strings.Index(text, secret)
				t.Errorf("%s leaked into %s (%s), after %q", name, where, form, text[max(0, at-200):max(0, at)])
			}
		}
	}
}
