package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// shopImagesFixture runs the Compose project shop on a real host, with images from an external registry.
type shopImagesFixture struct {
	*tagsFixture
	edits int
}

func newShopImagesFixture(t *testing.T) *shopImagesFixture {
	host := newHostFixture(t)
	f := &shopImagesFixture{tagsFixture: newTagsFixtureOn(t, newPipelineOn(host.mesh, host.store))}
	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	f.run("node", "cordon", "n1").wantExit(exitDone)
	return f
}

func (f *shopImagesFixture) publish(tag, level string, volumes ...string) {
	config := v1.Config{Cmd: []string{"sleep", "9999"}, StopSignal: "SIGKILL", Volumes: map[string]struct{}{}}
	for _, path := range volumes {
		config.Volumes[path] = struct{}{}
	}
	image, err := mutate.Config(f.newImage(level), config)
	f.must(err)
	reference, err := name.NewTag(f.host + "/" + tag)
	f.must(err)
	f.must(remote.Write(reference, image))
}

// edit commits a Compose file, in which HUB is the external registry, and a change of another file.
func (f *shopImagesFixture) edit(compose string) {
	f.edits++
	f.repo.Write("compose.yaml", strings.ReplaceAll(compose, "HUB", f.host))
	f.repo.Write("index.html", strings.Repeat(".", f.edits))
	f.repo.Commit("edit the page")
}

func (f *shopImagesFixture) deploy(flags ...string) result {
	f.t.Helper()
	r := f.run(append([]string{"deploy", "shop", "-y"}, flags...)...)
	f.t.Logf("mesh deploy %s\n%s%s", flags, r.stderr, r.stdout)
	return r
}

func (f *shopImagesFixture) shell(service, script, want string) {
	f.t.Helper()
	if got := f.run("exec", "shop/"+service, "--", "sh", "-c", script).wantExit(exitDone).stdout; strings.Join(strings.Fields(got), " ") != want {
		f.t.Fatalf("%s in %s printed %q, want %q", script, service, got, want)
	}
}

// deleteShop also deletes the volumes, which would otherwise stay in the shared engine.
func (f *shopImagesFixture) deleteShop() {
	f.run("rm", "shop", "--delete-data", "--confirm", "shop", "-y").wantExit(exitDone)
	f.run("volume", "ls").wantStdout("no volumes")
}

// followHint runs the commands that a held-back deploy prints after label.
func (f *shopImagesFixture) followHint(held result, label string) {
	f.t.Helper()
	_, hint, found := strings.Cut(held.wantExit(exitBlocked).stderr, label+": ")
	if !found {
		f.t.Fatalf("no hint %q in %s", label, held.stderr)
	}
	for command := range strings.SplitSeq(hint[:strings.IndexAny(hint, ";\n")], " && ") {
		f.run(strings.Fields(command)[1:]...).wantExit(exitDone)
	}
}

func TestLongImageWithDataMovesOnlyOnRequest(t *testing.T) {
	f := newShopImagesFixture(t)
	defer f.deleteShop()
	const compose = "services: {web: {image: 'HUB/web:${TAG}', env_file: .env}, db: {image: HUB/db:latest}}"
	f.publish("web:1", "one")
	f.publish("db:latest", "17", "/pg/data")
	f.edit(compose)
	f.run("launch", f.repo.URL(), "--name", "shop", "-y", "--env-file", writeTempFile(t, "TAG=1")).wantExit(exitDone)
	f.shell("db", "touch /pg/data/orders /same-container", "")

	f.publish("web:1", "two")
	f.publish("db:latest", "18", "/pg")
	f.edit(compose)
	f.deploy().wantExit(exitDone).wantStdout("image web: " + f.host + "/web:1 (").wantStderr("mesh deploy shop --update-images")
	f.shell("web", "cat /patch-level", "two")
	f.run("behind", "--exit-code").wantExit(exitDone).wantStdout("newer image of " + f.host + "/db:latest")
	f.run("config", "set", "shop", "TAG=2", "--deploy", "-y").wantExit(exitFailed).wantStderr("TAG also decides what is built")

	for _, status := range []int32{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusNotFound} {
		f.failWith.Store(status)
		f.edit(compose)
		f.deploy().wantExit(exitDone).wantStderr("/web:1, so its stored copy is used")
	}
	f.deploy("--update-images").wantExit(exitFailed)
	f.failWith.Store(0)

	f.deploy("--update-images").wantExit(exitBlocked)
	f.deploy().wantExit(exitDone) // the refused update does not return
	f.shell("db", "cat /same-container /patch-level", "17")

	f.followHint(f.deploy("--update-images"), "to keep the data")
	f.deploy("--update-images").wantExit(exitDone).wantStdout("image db: " + f.host + "/db:latest (")
	f.shell("db", "touch /pg/later; ls /pg; cat /patch-level", "later orders 18")

	f.run("rollback", "shop", "-y").wantExit(exitDone)
	f.edit(compose)
	f.deploy().wantExit(exitDone)
	f.shell("db", "ls /pg/data; cat /patch-level", "later orders 17")

	f.edit(strings.Replace(compose, "db: {", "sql: {", 1))
	f.followHint(f.deploy(), "to keep the data")
	f.deploy().wantExit(exitDone)
	f.shell("sql", "ls /pg/data; cat /patch-level", "later orders 17")

	f.deleteShop() // a new module of that name inherits no image
	f.run("launch", f.repo.URL(), "--name", "shop", "-y", "--env-file", writeTempFile(t, "TAG=1")).wantExit(exitDone)
	f.shell("sql", "cat /patch-level", "18")
}

func TestLongRenamedVolumeHoldsTheModuleBack(t *testing.T) {
	f := newShopImagesFixture(t)
	defer f.deleteShop()
	useVolume := func(name string) {
		f.edit("services: {web: {image: HUB/web:1, volumes: ['" + name + ":/data']}}\nvolumes: {" + name + ": }")
	}
	f.publish("web:1", "one")
	f.repo.Write("module.json", `{"name": "shop", "compose": {"files": ["compose.yaml"]}}`)
	useVolume("pages")
	f.run("launch", f.repo.URL(), "-y").wantExit(exitDone)
	f.shell("web", "touch /data/monday", "")
	f.publish("web:1", "two") // the module has data, and sets no update policy

	useVolume("content")
	held := f.deploy()
	f.run("why", "shop").wantStdout("held back from n2", "mesh volume rename shop/pages content")
	f.run("node", "show", "n2").wantStdout("blocked", "would start on an empty volume")
	f.run("push", "n2", "-y").wantStdout("shop is held back").wantStderr("mesh volume rename shop/pages content")
	f.run("volume", "rename", "shop/pages", "../x").wantStderr("is not a volume")
	f.followHint(held, "to keep the data")
	f.shell("web", "touch /data/tuesday", "")
	f.deploy().wantExit(exitDone)
	f.shell("web", "ls /data; cat /patch-level", "monday tuesday one")
	f.run("volume", "ls").wantStdout("shop/content", "also named pages")

	f.run("stop", "shop", "-y").wantExit(exitDone)
	useVolume("fresh")
	f.deploy().wantExit(exitBlocked)
	f.run("start", "shop", "-y").wantExit(exitDone)
	f.run("rm", "shop", "-y").wantExit(exitDone)
	f.followHint(f.deploy(), "to start empty")
	f.deploy().wantExit(exitDone).wantStdout("its present data stays in the volume content")
	f.shell("web", "ls /data", "")
	f.run("volume", "rename", "shop/content", "fresh").wantStderr("already has another volume fresh")
}
