package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// withStorage mounts a volume, or a project directory such as "./data", in the container with the given index.
func withStorage(m *schema.Manifest, container int, name, target string, readOnly bool) {
	mount := schema.Mount{Volume: name, Target: target, ReadOnly: readOnly}
	if source := projectdir.Path(m.Module, name); source != "" {
		mount.Volume, mount.Source = "", source
		id := "dir" + regexp.MustCompile(`\W+`).ReplaceAllString(name, "-")
		if !slices.ContainsFunc(m.Resources, func(r schema.Resource) bool { return r.ID == id }) {
			m.Resources = append(m.Resources, schema.Resource{ID: id, Type: schema.TypeDirectory, Path: source})
		}
		m.Resources[container].After = append(m.Resources[container].After, id)
	}
	m.Resources[container].Mounts = append(m.Resources[container].Mounts, mount)
}

// startStoringHost plays a host that applies every declaration, and reports its modules and further inventory.
func (m *mesh) startStoringHost(node string, inventory map[string]any) *reconciletest.Machine {
	capabilities := []string{schema.CapabilityContainers}
	n := m.Join(node, capabilities...)
	n.Listen(func(d schema.Declaration) {
		n.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
			r.Capabilities = capabilities
			r.Inventory = map[string]json.RawMessage{}
			if len(d.Modules) == 0 {
				return
			}
			r.Inventory[schema.InventoryReleases], _ = json.Marshal(d.Modules)
			for key, value := range inventory {
				r.Inventory[key], _ = json.Marshal(value)
			}
		})
	})
	return n
}

func TestChangedMountIsHeldBack(t *testing.T) {
	m := newMesh(t)
	m.startStoringHost("n1", map[string]any{
		projectdir.InventoryKey: []string{projectdir.Path("shop", "./data"), projectdir.Path("shop", "./added")},
	})
	build := func(version string, storage ...string) {
		m.Hold(builtResult("shop", version, func(manifest *schema.Manifest) {
			for i, name := range storage {
				withStorage(manifest, 0, name, []string{"/data", "/added"}[i], false)
			}
		}))
	}
	deploy := []string{"deploy", "shop", "--no-build", "--no-backup", "-y"} // the host writes no restore points
	build("1", "./data")
	m.run("assign", "shop", "--node", "n1").wantExit(exitDone)
	m.run(deploy...).wantExit(exitDone)
	before := m.Node("n1").Pushed

	build("2", "./storage")
	m.run(deploy...).wantExit(exitBlocked).wantStderr("leave its data in the directory ./data", "mesh volume rename shop/./data ./storage")
	m.runUntil(func(r result) bool { return strings.Contains(r.stdout, "leave its data in the directory ./data") }, "plan")
	build("3", "pages")
	m.run(deploy...).wantExit(exitBlocked).wantStderr("mesh volume rename shop/./data pages", "mesh volume create shop/pages")
	build("4")
	m.run(deploy...).wantExit(exitBlocked).wantStderr("mesh volume rename shop/./data run:kept:/data", "mesh volume discard shop/run /data")
	if after := m.Node("n1").Pushed; after != before {
		t.Errorf("generation after the refusals = %d, want %d", after, before)
	}

	build("5", "./data", "./added")
	m.run(deploy...).wantExit(exitDone)
	m.run("rollback", "shop", "-y").wantExit(exitDone) // it removes a mount
	build("6", "./data", "./added")
	m.run(deploy...).wantExit(exitDone)
	m.run("rollback", "n1", "-y").wantExit(exitDone)

	build("7")
	m.run("volume", "discard", "shop/run", "/data").wantExit(exitDone)
	m.run(deploy...).wantExit(exitDone)
}

func TestChangedMountDoesNotHoldARollbackBack(t *testing.T) {
	for name, c := range map[string]struct {
		earlier  []string // the storage of the first version, which no longer exists
		rollback string
		isNewest bool // the first version is the newest build, so the rollback leaves no pin
	}{
		"module to a removed volume": {earlier: []string{"pages"}, rollback: "shop"},
		"node to a removed volume":   {earlier: []string{"pages"}, rollback: "n1"},
		"module to the newest build": {rollback: "shop", isNewest: true},
		"node to the newest build":   {rollback: "n1", isNewest: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.startStoringHost("n1", map[string]any{projectdir.InventoryKey: []string{projectdir.Path("shop", "./data")}})
			build := func(version string, storage ...string) {
				m.Hold(builtResult("shop", version, func(manifest *schema.Manifest) {
					for _, name := range storage {
						withStorage(manifest, 0, name, "/data", false)
					}
				}))
			}
			pushedManifest := func() (digest string) {
				const query = `SELECT body->'modules'->>'shop' FROM mesh.declarations ORDER BY generation DESC LIMIT 1`
				if err := m.Pool.QueryRow(t.Context(), query).Scan(&digest); err != nil {
					t.Fatal(err)
				}
				return digest
			}
			build("1", c.earlier...)
			m.run("assign", "shop", "--node", "n1").wantExit(exitDone)
			m.run("deploy", "shop", "--no-build", "--no-backup", "-y").wantExit(exitDone)
			want := pushedManifest()
			build("2", "./data")
			m.run("deploy", "shop", "--no-build", "--no-backup", "-y").wantExit(exitDone)
			if c.isNewest {
				build("1")
				m.run("deploy", "shop", "--no-build", "--no-backup", "-y").wantExit(exitBlocked)
			}

			m.run("rollback", c.rollback, "-y").wantExit(exitDone)
			if got := pushedManifest(); got != want {
				t.Errorf("manifest after the rollback = %s, want %s", got, want)
			}
			m.run("stop", "shop", "-y").wantExit(exitDone)
		})
	}
}

// The kinds of storage that a container can have at a path.
const (
	inVolume    = "volume"
	inDirectory = "directory"
	inKeptPath  = "kept"
	inContainer = "none"
)

// mountWalk changes the storage at /data of one module, and follows each refusal's advice to keep the data.
type mountWalk struct {
	*hostFixture
	module   string
	versions int
	files    []string
}

var keepingHint = regexp.MustCompile(`mesh (volume (?:rename|add) [^;&\n]*)`)

func (w *mountWalk) changeTo(kind string) {
	w.T.Helper()
	w.versions++
	version := fmt.Sprint(w.versions)
	w.Hold(builtResult(w.module, version, func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{ID: "web", Type: schema.TypeContainer, Image: w.image, Command: []string{"idle", version}, Networks: []string{"none"}}}
		if name := map[string]string{inVolume: "pages", inDirectory: "./var/data"}[kind]; name != "" {
			withStorage(m, 0, name+version, "/data", false)
		}
	}))
	if w.versions == 1 {
		w.run("assign", w.module, "--node", "n2").wantExit(exitDone)
	}
	deploy := []string{"deploy", w.module, "--no-build", "-y"}
	if first := w.run(deploy...); first.code != exitDone {
		hint := keepingHint.FindStringSubmatch(first.wantExit(exitBlocked).stderr)
		if hint == nil {
			w.T.Fatalf("%s: refusal = %q, want a command that keeps the data", w.module, first.stderr)
		}
		w.run(strings.Fields(hint[1])...).wantExit(exitDone)
		w.writeFile() // the old version still serves
		w.run(deploy...).wantExit(exitDone)
	}
	if kind == inKeptPath {
		w.run("volume", "add", w.module+"/web", "/data").wantExit(exitDone)
		w.run(deploy...).wantExit(exitDone)
	}
	w.checkFiles()
	w.writeFile()
}

func (w *mountWalk) writeFile() {
	w.T.Helper()
	name := fmt.Sprintf("/data/order-%d.txt", len(w.files))
	w.run("exec", w.module, "--", "/app", "replace", name, name).wantExit(exitDone)
	w.files = append(w.files, name)
}

func (w *mountWalk) checkFiles() {
	w.T.Helper()
	if len(w.files) > 0 {
		w.run(append([]string{"exec", w.module, "--", "/app", "cat"}, w.files...)...).wantExit(exitDone).wantStdout(w.files...)
	}
}

func TestLongChangedMountKeepsItsFiles(t *testing.T) {
	kinds := []string{inVolume, inDirectory, inKeptPath, inContainer}
	for _, from := range kinds {
		t.Run(from, func(t *testing.T) {
			c := newHostFixture(t)
			random := testenv.Rand(t)
			for _, i := range random.Perm(len(kinds)) {
				w := &mountWalk{hostFixture: c, module: from + "-to-" + kinds[i]}
				last := kinds[random.IntN(len(kinds))]
				t.Logf("%s, and then to %s", w.module, last)
				w.changeTo(from)
				w.changeTo(kinds[i])
				w.changeTo(last)
				if last != inKeptPath && kinds[i] != inContainer { // the previous release has storage of its own
					c.run("rollback", w.module, "-y").wantExit(exitDone)
					w.checkFiles()
				}
				c.removeWithData(w.module)
			}
		})
	}
}

// removeWithData deletes a module's volumes, whose names the next run on the same engine needs.
func (c *hostFixture) removeWithData(module string) {
	c.run("rm", module, "--delete-data", "--no-backup", "--confirm", module, "-y").wantExit(exitDone)
}

func TestLongNestedDirectoriesShareTheirFiles(t *testing.T) {
	c := newHostFixture(t)
	deploy := func(version string, isShared bool) {
		c.Hold(builtResult("shop", version, func(m *schema.Manifest) {
			m.Resources = nil
			for _, id := range []string{"app", "web"} {
				m.Resources = append(m.Resources,
					schema.Resource{ID: id, Type: schema.TypeContainer, Image: c.image, Command: []string{"idle", version}, Networks: []string{"none"}})
			}
			withStorage(m, 0, "./storage", "/storage", false)
			withStorage(m, 1, "./storage/public", "/www", true)
			withStorage(m, 1, "thumbnails", "/www/thumbnails/"+version, false) // its mount point is missing
			if isShared {
				withStorage(m, 0, "./storage/public", "/storage/public", false)
			}
		}))
		c.run("assign", "shop", "--node", "n2").wantExit(exitDone)
		c.run("deploy", "shop", "--no-build", "-y").wantExit(exitDone)
	}
	deploy("1", false)
	defer c.removeWithData("shop")
	c.run("exec", "shop/app", "--", "/app", "replace", "/storage/public/2027/1", "early photo").wantExit(exitDone)
	deploy("2", true)
	c.run("exec", "shop/app", "--", "/app", "replace", "/storage/public/2", "later photo").wantExit(exitDone)
	c.run("exec", "shop/web", "--", "/app", "cat", "/www/2027/1", "/www/2").wantStdout("early photo", "later photo")

	c.run("exec", "shop/app", "--", "/app", "remove", "/storage/public/2027/1").wantExit(exitDone)
	deploy("3", true)
	c.run("exec", "shop/app", "--", "/app", "test", "/storage/public/2027/1").wantExit(1)

	t.Log("a rollback goes through although each mount has its own file of one name")
	deploy("4", false)
	c.run("exec", "shop/app", "--", "/app", "replace", "/storage/public/2", "other photo").wantExit(exitDone)
	c.run("rollback", "shop", "-y").wantExit(exitDone)
	c.run("exec", "shop/app", "--", "/app", "cat", "/storage/public/2").wantStdout("later photo")

	t.Log("a download has the inner mount although no container runs")
	c.run("stop", "shop", "-y").wantExit(exitDone)
	copied := filepath.Join(t.TempDir(), "storage")
	c.run("cp", "shop/app:/storage", copied).wantExit(exitDone)
	if got, err := os.ReadFile(filepath.Join(copied, "public", "2")); string(got) != "later photo" {
		t.Errorf("downloaded file = %q, %v, want %q", got, err, "later photo")
	}
	deploy("5", false)
	c.run("start", "shop", "-y").wantExit(exitDone)
	c.run("exec", "shop/app", "--", "/app", "cat", "/storage/public/2").wantStdout("other photo")
	c.run("backup", "restore", "shop", "-y").wantExit(exitFailed).wantStderr("no backup target", ": mesh backup restore shop ")
}
