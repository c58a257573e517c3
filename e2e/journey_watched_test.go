package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// pageManifest takes a module's name, and further artifacts and resources. The module starts no process, so it is released quickly.
const pageManifest = `{
  "name": %q,
  "artifacts": {"files": {"kind": "archive", "path": "files"}%s},
  "resources": [{"id": "files", "type": "archive", "artifact": "files", "path": "/srv/%[1]s"}%[3]s]
}`

// watchedRepository has the modules that share a node with a journey's application. Each puts a numbered page on the node.
type watchedRepository struct {
	*checkout
	url          string
	news, orders string         // module names; orders has a migration, and exists from the first step that needs it
	kiosk        string         // a web server, which exists from the first step that needs it
	pages        map[string]int // the predicted page of each deployed module
	builtAt      map[string]int // the page of the commit that was the head when each serving version was built
}

func newWatchedRepository(owner *checkout, name string) *watchedRepository {
	w := &watchedRepository{
		checkout: &checkout{t: owner.t, operator: owner.operator, dir: owner.t.TempDir(), context: owner.context},
		url:      shared.gitURL + "/beside-" + name + ".git", news: "news-" + name, orders: "orders-" + name, kiosk: "kiosk-" + name,
		pages: map[string]int{}, builtAt: map[string]int{},
	}
	w.run("git init -q --bare -b main %s/beside-%s.git; git init -q -b main; git remote add origin %[1]s/beside-%[2]s.git", shared.repositories, name)
	w.commitNews(0)
	w.run("mesh repo add %s", w.url)
	w.t.Cleanup(w.remove)
	w.deployFirst(w.news)
	return w
}

func (w *watchedRepository) deployFirst(module string) {
	w.run("mesh repo refresh %s; mesh build %s; mesh assign %[2]s --node %[3]s; mesh deploy %[2]s --no-build -y", w.url, module, node)
	w.pages[module] = 0
	w.builtAt[module] = 0
}

func (w *watchedRepository) remove() {
	for module := range w.pages {
		w.run("mesh unassign %s --node %s -y", module, node)
	}
	w.run("mesh push %s -y; mesh repo rm %s -y", node, w.url)
}

func (w *watchedRepository) commitNews(page int) {
	w.commitModule(w.news, fmt.Sprintf(pageManifest, w.news, "", ""), page)
}

func (w *watchedRepository) commitOrders(page int, migration string) {
	const shell = `, "shell": {"kind": "upstream", "reference": "local.mesh/busybox:1"}`
	job := fmt.Sprintf(`, {"id": "migrate", "type": "job", "when": "release", "artifact": "shell", "command": ["sh", "-c", %q]}`, migration)
	w.commitModule(w.orders, fmt.Sprintf(pageManifest, w.orders, shell, job), page)
}

// commitModule commits to the current branch, and pushes it.
func (w *watchedRepository) commitModule(module, manifest string, page int) {
	mustSucceed(w.t, os.MkdirAll(filepath.Join(w.dir, module, "files"), 0o755))
	mustSucceed(w.t, os.WriteFile(filepath.Join(w.dir, module, "module.json"), []byte(manifest), 0o644))
	w.run("printf %d >%s/files/page; git add .; git commit -qm 'Page %[1]d'; git push -q origin HEAD", page, module)
}

func (w *watchedRepository) check() {
	w.t.Helper()
	for module, want := range w.pages {
		got, err := os.ReadFile(filepath.Join(shared.dir, "node/srv", module, "page"))
		mustSucceed(w.t, err)
		if string(got) != strconv.Itoa(want) {
			w.t.Fatalf("%s has the page %s, want %d", module, got, want)
		}
	}
}
