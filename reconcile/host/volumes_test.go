package host_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestVolumesSurviveUpdateRollbackAndUnassignmentOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"User": "web", "Volumes": jsonObject{"/state/": jsonObject{}}})
		version := func(args ...string) []schema.Resource {
			named := n.appContainer("m/named", "append", "/state/log", args[0])
			named.Mounts = []schema.Mount{{Volume: "data", Target: "/state"}}
			implied := n.appContainer("m/implied", append([]string{"append", "/state/log"}, args...)...)
			implied.Restart, implied.After = "no", []string{named.ID}
			if len(args) > 1 {
				implied = expectExit(implied)
			}
			return []schema.Resource{named, implied}
		}
		n.mustApply(version("one")...)
		n.applyExpecting(host.OutcomeRolledBack, "m/implied", version("bad", "/app", "1")...)
		assertContains(t, "removing a mounted volume", fmt.Sprint(n.host.RemoveVolume(t.Context(), "m", "data")), "in use")
		n.mustApply()
		_, err := n.host.Prune(t.Context())
		check(t, err)
		n.mustApply(version("two")...)
		for _, id := range []string{"m/named", "m/implied"} {
			assertEqual(t, id, n.execApp(id, "cat", "/state/seed", "/state/log"), "seeded\none\nbad\none\ntwo\n")
		}

		n.mustApply()
		volumes := reportedInventory[[]schema.Volume](n, schema.InventoryVolumes)
		for i, v := range volumes {
			check(t, n.host.RemoveVolume(t.Context(), v.Module, v.Name))
			if _, err := os.Stat(v.Path); v.Path == "" || err == nil {
				t.Errorf("the data of %+v was not deleted", v)
			}
			volumes[i].Path = ""
		}
		assertEqual(t, "volumes", volumes,
			[]schema.Volume{{Module: "m", Name: "data"}, {Module: "m", Name: "implied:/state", Resource: "m/implied", Target: "/state"}})
		assertEqual(t, "volumes after removal", reportedInventory[[]schema.Volume](n, schema.InventoryVolumes), []schema.Volume{})
		assertContains(t, "removing it again", fmt.Sprint(n.host.RemoveVolume(t.Context(), "m", "data")), "has no volume data")
	})
}

func TestAnonymousVolumeOfAnOlderHostIsAdoptedOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"Volumes": jsonObject{"/state": jsonObject{}}, "Healthcheck": jsonObject{"Test": []string{"CMD", "/app", "env", "V", "2"}}})
		declared := n.appContainer("m/c", "append", "/state/log", "one")
		n.mustApply() // apply an empty declaration, so that the host learns the registry's address
		check(t, n.engine.Pull(t.Context(), n.engineImageName(n.image)))
		// Older mesh-host versions hashed exactly this JSON. If the hash changed, upgrading the host would
		// restart every container.
		definition := fmt.Sprintf(`{"command":["append","/state/log","one"],"id":"m/c","image":%q,"networks":["none"],"type":"container"}`, n.image)
		id, err := n.engine.Create(t.Context(), engine.Definition{
			Name: engine.Name(n.name, "m/c"), Image: n.engineImageName(n.image), Resource: declared, Networks: map[string]string{"none": "none"},
			Labels: map[string]string{
				engine.LabelMesh: "test", engine.LabelNode: n.name, engine.LabelModule: "m", engine.LabelID: "c", engine.LabelRestart: "always",
				engine.LabelSpec: schema.Digest(fmt.Appendf(nil, "%d:%s", len(definition), definition)),
			},
		})
		check(t, err)
		check(t, n.engine.Start(t.Context(), id))
		started := n.inspectContainer("m/c").Started
		n.mustApply(declared) // the container is unchanged, so its image's failing HEALTHCHECK must not fail the apply
		assertEqual(t, "start time", n.inspectContainer("m/c").Started, started)
		eventually(t, "the first line", func() bool { return n.execApp("m/c", "cat", "/state/log") == "one\n" })

		n.mustApply()
		n.restartHost()
		declared.Command[2], declared.Env = "two", map[string]string{"V": "2"}
		n.mustApply(declared)
		assertEqual(t, "log", n.execApp("m/c", "cat", "/state/log"), "one\ntwo\n")
		if v := reportedInventory[[]schema.Volume](n, schema.InventoryVolumes); len(v) != 1 || v[0].Name != "c:/state" || !v[0].InUse {
			t.Errorf("volumes = %+v, want c:/state in use", v)
		}
	})
}
