package host_test

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Images and archive versions are pruned together. An archive needs no engine.
func TestAutomaticPrune(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ busy, fails bool }{"quiet": {}, "busy": {busy: true}, "another module fails": {fails: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNodeOn(t, "")
			n.config.PruneSeconds = 1
			resources := []schema.Resource{n.archiveResource("site/files", "/srv/www", map[string]string{"index.html": "hello"})}
			n.mustApply(resources...)
			if c.fails {
				resources = append(resources, failingService("other/worker"))
				n.applyExpecting(host.OutcomeFailed, "other/worker", resources...)
			}
			unused := n.localPath("/srv/.www." + strings.Repeat("a", 32) + "-0")
			check(t, os.Mkdir(unused, 0o755))
			n.closeHost()
			n.waits.Poll, n.waits.FirstRetry = n.waits.Debounce, n.waits.Debounce
			defer n.runHost()()
			check(t, host.WaitRunning(t.Context(), n.layout))
			eventually(t, "the unused version is removed", func() bool {
				if c.busy {
					next := bytes.NewReader(encodeJSON(t, n.nextDeclaration(resources...)))
					check(t, host.CallControlSocket(t.Context(), n.layout, "POST", "/apply", next, new(int64)))
				}
				_, err := os.Stat(unused)
				return os.IsNotExist(err)
			})
			assertEqual(t, "page", n.readFile("/srv/www/index.html"), "hello")
		})
	}
}

func TestAutomaticPruneRetainsWhatWasNeededDuringTheInterval(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	prune, image := n.host.AutoPruner(), n.pushUniqueImage("modules/app/cached")
	check(t, n.host.Accept("declaration.json", encodeJSON(t, n.declarationWithCache([]string{image}))))
	n.converge()
	check(t, n.engine.Pull(t.Context(), n.engineImageName(image)))
	prune(t.Context(), false)
	n.mustApply()
	n.mustApply() // now the previous declaration does not list the image either
	for interval, want := range []bool{true, false} {
		prune(t.Context(), true)
		if _, has := n.engine.HasImage(t.Context(), n.engineImageName(image)); has != want {
			t.Errorf("after interval %d, HasImage = %t, want %t", interval+1, has, want)
		}
	}
}

func TestLongNetworkIsRemovedWithItsLastUserOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		networks := func() (names []string) {
			found, err := n.engineClient().NetworkList(t.Context(), client.NetworkListOptions{})
			check(t, err)
			for _, network := range found.Items {
				if name, ours := strings.CutPrefix(network.Name, "mesh."+n.name+"."); ours {
					names = append(names, name)
				}
			}
			return slices.Sorted(slices.Values(names))
		}
		preview, web := n.appContainer("preview/web", "idle"), n.appContainer("shop/web", "idle")
		preview.Networks, web.Networks = []string{"own", "shared"}, []string{"shared"}
		n.mustApply(preview, web)
		assertEqual(t, "networks", networks(), []string{"own", "shared"})

		// After the rollback, the old container still uses a network that is not declared.
		web.Networks, web.Command = []string{"none"}, []string{"exit", "3"}
		n.applyExpecting(host.OutcomeRolledBack, "shop/web", expectExit(web))
		assertEqual(t, "networks without the preview", networks(), []string{"shared"})
		n.mustApply()
		assertEqual(t, "networks without modules", networks(), nil)
	})
}
