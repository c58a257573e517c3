package lab

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

// sites is a watched repository of tiny web servers.
type sites struct {
	shop
	inbox *inbox
}

func newSites(t *testing.T, name string) sites {
	t.Helper()
	shared.Require(t, 25*time.Minute, setUpLab)
	f := newFleet(t, shared.Lab)
	s := sites{shop: shop{f, t.TempDir(), "http://" + f.git.Address + "/" + name + ".git", x509.NewCertPool(), []*lab.Machine{f.m1, f.m2, f.m3}}}
	s.runGit(s.work, "init", "-q")
	s.runMesh("build", "ingress")
	for _, m := range s.nodes {
		s.runMesh("assign", "ingress", "--node", m.Name)
	}
	s.runMesh("push", "--behind", "-y") // a node's first declaration is sent whole
	s.roots.AppendCertsFromPEM([]byte(s.runMesh("cert", "ca")))
	s.inbox = newInbox(f, s.url)
	return s
}

// site describes one module.
type site struct {
	name, page string
	nodes      []*lab.Machine
	from       string // the base image; the default is busybox
	prelude    string // a shell command that precedes the server
	migration  string // the shell command of a release job
	window     int    // seconds to become healthy; the default allows for a busy machine
	volume     bool   // the server and the job mount /www/data
	secret     bool   // it needs a secret that nobody has given
	slowStop   bool   // it ignores the stop signal
	provides   string // a provider has a host port instead of a route
	requires   string
	soak       int // seconds; the lab's default is none
	// edit changes the server's resource in the manifest.
	edit func(server object)
}

type object = map[string]any

func (m site) manifest() object {
	server := object{
		"id": "server", "type": "container", "artifact": "app", "stop-signal": "SIGKILL",
		"command": []string{"sh", "-c", cmp.Or(m.prelude, "true") + "; exec httpd -f -p 8080 -h /www"},
		"health":  object{"path": "/", "port": 8080, "window": cmp.Or(m.window, 120)},
	}
	if m.slowStop {
		server["stop-signal"] = "SIGWINCH"
	}
	resources := []object{server}
	if m.migration != "" {
		resources = append(resources, object{"id": "migrate", "type": "job", "when": "release", "artifact": "app", "command": []string{"sh", "-c", m.migration}})
	}
	manifest := object{"name": m.name, "artifacts": object{"app": object{"kind": "image", "dockerfile": "Dockerfile"}}, "resources": resources}
	if m.soak > 0 {
		manifest["soak"] = m.soak
	}
	if m.provides != "" {
		manifest["provides"] = []object{{"name": m.provides, "scope": "mesh", "port": 9300}}
		server["ports"] = []object{{"container": 8080, "host": 9300}}
	} else {
		server["routes"] = []object{{"host": m.name + ".example.org", "port": 8080}}
	}
	if m.requires != "" {
		manifest["requires"] = []string{m.requires}
	}
	if m.secret {
		manifest["own-secrets"] = object{"key": object{"given": true}}
		server["env"] = object{"KEY": "${secret.key}"}
	}
	if m.volume {
		for _, resource := range resources {
			resource["mounts"] = []object{{"volume": "data", "target": "/www/data"}}
		}
	}
	if m.edit != nil {
		m.edit(server)
	}
	return manifest
}

func (s sites) writeSite(m site) {
	manifest, err := json.Marshal(m.manifest())
	s.must(err)
	s.write(m.name+"/module.json", string(manifest))
	s.write(m.name+"/Dockerfile", "FROM "+cmp.Or(m.from, "busybox:1.35")+"\nCOPY index.html /www/\n")
	s.write(m.name+"/index.html", m.page)
}

// commitAll pushes the working directory to main, and returns the commit.
func (s sites) commitAll(subject string) string {
	s.runGit(s.work, "add", "--all")
	s.runGit(s.work, "commit", "-q", "-m", subject)
	s.runGit(s.work, "push", "-q", "--force", s.url, "HEAD:refs/heads/main")
	return s.runGit(s.work, "rev-parse", "HEAD")
}

// install commits, builds and pushes the first version of modules, and removes them after the test.
func (s sites) install(modules ...site) {
	for _, module := range modules {
		s.writeSite(module)
	}
	s.commitAll("Start")
	s.runMesh("repo", "add", s.url)
	s.Cleanup(func() {
		s.runMesh("push", "--behind", "-y")
		s.runMesh("repo", "rm", s.url, "-y")
	})
	s.runMesh("repo", "refresh", s.url)
	s.runMesh("build", "--behind")
	for _, module := range modules {
		for _, m := range module.nodes {
			s.runMesh("assign", module.name, "--node", m.Name)
			s.Cleanup(func() { s.runMesh("unassign", module.name, "--node", m.Name, "-y") })
		}
	}
	s.runMesh("push", "--behind", "-y")
}

// get requests a file of a module through m's ingress.
func (s sites) get(m *lab.Machine, module, path string) (string, error) {
	client := http.Client{Transport: s.transport(m), Timeout: 30 * time.Second}
	response, err := client.Get("https://" + module + ".example.org" + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s%s through %s: %s", module, path, m.Name, response.Status)
	}
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// awaitFile returns the first successful response to get.
func (s sites) awaitFile(m *lab.Machine, module, path string) (text string) {
	s.Helper()
	s.waitFor(m.Name+" serves "+module+path, func() bool {
		var err error
		text, err = s.get(m, module, path)
		return err == nil
	})
	return text
}

// meshExitCode runs the CLI, and logs its output.
func (f fleet) meshExitCode(args ...string) int {
	f.Helper()
	out, err := f.tryRun(f.operator, "mesh", args...)
	f.Log(out, err)
	return f.exitCode(err)
}

// exitCode returns the exit code in the result of a command.
func (f fleet) exitCode(err error) int {
	f.Helper()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	f.must(err)
	return 0
}

// awaitHistory returns a module's releases, oldest first, once they have ended and the webhooks have received their events.
func (s sites) awaitHistory(module string) []api.Release {
	s.Helper()
	var history api.ReleaseListOut
	s.waitFor("each release of "+module+" has published its result", func() bool {
		history = api.ReleaseListOut{}
		s.runMeshJSON(&history, "history", module)
		results := slices.DeleteFunc(s.inbox.read(eventsOf(module)), func(event string) bool { return event == "release.started" })
		return len(results) >= len(history.Releases) && !slices.ContainsFunc(history.Releases, func(r api.Release) bool { return !r.Done() })
	})
	s.waitFor("no delivery is waiting", func() bool { // an event is queued for all webhooks at once
		var list api.WebhookListOut
		s.runMeshJSON(&list, "webhook", "ls")
		return !slices.ContainsFunc(list.Webhooks, func(w api.Webhook) bool { return w.Waiting > 0 })
	})
	slices.Reverse(history.Releases)
	for i, r := range history.Releases {
		if r.Version != int64(i+1) {
			s.Errorf("version of release %d of %s = %d, want %d", r.ID, module, r.Version, i+1)
		}
	}
	return history.Releases
}
