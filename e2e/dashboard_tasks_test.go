package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	// journalScript serves its version, its setting, the length of its secret, and a file in its volume.
	journalScript = `mkdir /www; echo %s $GREETING ${#TOKEN} >/www/index.html; ln -s /data/note /www/note
echo "started as $$"; exec busybox httpd -f -p 8000 -h /www
`
	journalModule = `{
  "name": "journal", %s
  "settings": {"greeting": {"type": "string", "default": "hello"}},
  "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
  "resources": [
    {"id": "web", "type": "container", "artifact": "app", "env": {%s "GREETING": "${greeting}"},
     "mounts": [{"volume": "data", "target": "/data"}], "routes": [{"port": 8000}]},
    {"id": "report", "type": "job", "artifact": "app", "command": ["echo", "report is ready"]}
  ]
}`
)

// dailyTasks is an operator who has a browser, git and curl.
type dailyTasks struct {
	browser
	mesh testMesh
	dir  string // the application's working tree
}

func (d dailyTasks) await(text string) {
	d.t.Helper()
	testenv.Eventually(d.t, waitTimeout, fmt.Sprintf("the page shows %q", text), func() bool { return strings.Contains(d.text(), text) }, d.text)
}

// open follows links from the module's page.
func (d dailyTasks) open(paths ...string) {
	d.t.Helper()
	d.do(chromedp.Navigate(d.read(`location.origin`) + "/modules/journal"))
	for _, path := range paths {
		d.follow(`a[href*="` + path + `"]`)
	}
}

// review fills in the page's form, and confirms its plan.
func (d dailyTasks) review(pairs ...string) {
	d.t.Helper()
	d.fill(pairs...)
	d.follow("#review")
	d.follow("#confirm")
}

func (d dailyTasks) awaitSuccess() {
	d.t.Helper()
	testenv.Eventually(d.t, waitTimeout, "the change succeeds", func() bool {
		state := d.read(`document.querySelector("main .badge:is([role=status], [role=status] *)").innerText`)
		if state == "failed" || state == "rolled back" {
			d.t.Fatalf("the change has %s:\n%s", state, d.text())
		}
		return state == "succeeded"
	}, d.text)
}

func (d dailyTasks) confirm() {
	d.t.Helper()
	d.follow("#confirm")
	d.awaitSuccess()
}

func (d dailyTasks) wantAnswer(address, want string) {
	d.t.Helper()
	host, path, _ := strings.Cut(address, "/")
	if got := d.mesh.mustRun("curl", fmt.Sprintf("https://%s:%d/%s", host, httpsPort, path)); got != want {
		d.t.Fatalf("%s answers %q, want %q", address, got, want)
	}
}

// commit waits until the catalogue has seen the commit. That would otherwise change a plan between its display and its confirmation.
func (d dailyTasks) commit(file, content string) {
	d.t.Helper()
	if err := os.WriteFile(filepath.Join(d.dir, file), []byte(content), 0o644); err != nil {
		d.t.Fatal(err)
	}
	d.mesh.mustRun("sh", "-ec", `cd "$1"; git commit -qam change; git push -q "$2" main`, "sh", d.dir, filepath.Join(shared.repositories, "journal.git"))
	d.open()
	d.await(d.mesh.mustRun("git", "-C", d.dir, "rev-parse", "--short=7", "HEAD"))
}

// writeNote uses the terminal.
func (d dailyTasks) writeNote(text string) {
	d.t.Helper()
	d.open("/terminal")
	d.do(chromedp.Click(chromedp.ID("terminal-connect")))
	d.await("/ #")
	d.do(chromedp.KeyEvent("echo " + text + " >/data/note; echo wrote $((1+1))" + kb.Enter))
	d.await("wrote 2")
	d.wantAnswer("journal.localhost/note", text)
}

func TestLongBrowserDoesEveryDailyTask(t *testing.T) {
	l, dir := meshWithIngress(t), t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"Dockerfile": {Data: []byte(greeterDockerfile)}, "serve": {Data: fmt.Appendf(nil, journalScript, "one")}, "module.json": {Data: fmt.Appendf(nil, journalModule, "", "")},
	}); err != nil {
		t.Fatal(err)
	}
	repository := l.serveRepository("journal", dir)
	d := dailyTasks{openDashboard(t, l), l, dir}

	t.Log("add an application")
	d.openNewApplication("/new")
	d.fill("url", repository)
	d.follow("#review")
	if got := d.launch(); got != "one hello 0" {
		t.Fatalf("answer = %q, want the first version's", got)
	}
	d.releaseVersions()
	d.configure()
	d.operate()
	d.backUpAndRestore()
	d.invite()

	t.Log("remove the application")
	d.open("/journal/settings", "/journal/remove")
	d.do(chromedp.Click(chromedp.ID("field-delete-data")))
	d.follow("#review")
	d.await("volume data")
	d.fill("typed", "journal")
	d.confirm()
	l.mustRun("mesh", "backup", "target", "--remove", "-y")
}

func (d dailyTasks) releaseVersions() {
	d.t.Log("deploy a commit, and roll it back")
	d.commit("serve", fmt.Sprintf(journalScript, "two"))
	d.open("/journal/deploy")
	d.confirm()
	d.wantAnswer("journal.localhost", "two hello 0")
	d.open("/journal/rollback")
	d.confirm()
	d.wantAnswer("journal.localhost", "one hello 0")
}

func (d dailyTasks) configure() {
	d.t.Log("set a secret")
	d.commit("module.json", fmt.Sprintf(journalModule, `"own-secrets": {"token": {"given": true}},`, `"TOKEN": "${secret.token}",`))
	d.open("/journal/build")
	d.follow("#confirm")
	d.follow("#deploy")
	d.open("/journal/settings", "/secrets/set")
	d.review("value", "canary-1")
	d.await("it changes no container") // only the undeployed build has the secret
	d.open("/journal/deploy")
	d.confirm()
	d.wantAnswer("journal.localhost", "two hello 8")

	d.t.Log("change a setting")
	d.open("/journal/settings", "/settings/change")
	d.review("setting-greeting", "ahoy")
	d.awaitSuccess()
	d.wantAnswer("journal.localhost", "two ahoy 8")

	d.t.Log("add a domain")
	d.open("/journal/domains", "/domains/add")
	d.review("host", "memo.localhost")
	d.confirm()
	d.wantAnswer("memo.localhost", "two ahoy 8")
	d.open("/journal/domains")
	d.await("the mesh's CA")
}

func (d dailyTasks) operate() {
	d.t.Log("scale, restart, read logs and run a job")
	for _, replicas := range []string{"0", "1"} {
		d.open("/journal/scale")
		d.do(chromedp.SetValue(chromedp.ID("field-replicas"), replicas))
		d.follow("#review")
		d.confirm()
	}
	d.open("/journal/restart")
	d.confirm()
	d.open("/journal/logs")
	d.await("started as")
	d.open("/journal/jobs", "/jobs/run")
	d.follow("#confirm")
	d.await("report is ready")
}

// openTargetFormWithNewKey returns the recovery key. The dashboard creates only a mesh's first, which an earlier test may have done.
func (d dailyTasks) openTargetFormWithNewKey() string {
	d.open("/backups")
	if d.read(`String(document.querySelector('a[href="/backups/key"]') !== null)`) == "false" {
		key := d.mesh.mustRun("mesh", "backup", "key", "--replace")
		d.open("/backups", "/backups/target")
		return key
	}
	d.open("/backups", "/backups/key")
	d.follow("#confirm")
	key := d.read(`document.getElementById("issued").innerText`)
	d.follow("#next")
	return key
}

func (d dailyTasks) backUpAndRestore() {
	d.t.Log("open a terminal, set backups up, and restore one")
	d.writeNote("before")
	key := d.openTargetFormWithNewKey()
	d.review("location", d.t.TempDir(), "key", key)
	d.awaitSuccess()
	d.open("/journal/data", "/backups/start")
	d.confirm()
	d.writeNote("after")
	d.open("/journal/data", "/backups/restore")
	d.await("this replaces volume data")
	d.fill("typed", "journal")
	d.confirm()
	d.wantAnswer("journal.localhost/note", "before")
}

func (d dailyTasks) invite() {
	d.t.Log("invite a node and a person")
	d.open("/nodes", "/invite-node")
	d.review("name", "invited")
	d.await("mesh-host join")
	d.open("/people", "/people/invite")
	d.review("name", "guest")
	d.await("/signin/invitation")
}
