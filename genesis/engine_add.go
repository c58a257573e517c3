package genesis

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/rollout"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
)

// engineAdder gives a container engine to a mesh that was installed without one. The result equals an ordinary installation, and
// the operator's modules keep running.
type engineAdder struct{ in *installSteps }

func (a engineAdder) phases() []journal.Phase {
	return []journal.Phase{
		{Name: "preflight", Run: a.in.runPreflight},
		{Name: "keys", Run: a.in.installKeysAndPrograms},
		{Name: "engine", Run: a.restartHost},
		{Name: "registry", Run: a.in.ensureRegistry},
		{Name: "carry", Run: a.in.importShippedImagesAndGoModules},
		{Name: "source", Run: a.in.fetchSource},
		{Name: "init build", Run: a.buildModules},
		{Name: "containers", Run: a.replaceServices},
		{Name: "proof", Run: a.in.verifyImages},
	}
}

func (a engineAdder) restartHost(ctx context.Context) (string, error) {
	return "the host uses " + a.in.Engine, a.in.LocalNodeHost().SetEngine(ctx, a.in.Engine)
}

// buildModules builds Mesh's modules in their usual form, and makes the results the current builds.
func (a engineAdder) buildModules(ctx context.Context) (string, error) {
	_, store, err := a.in.ActiveRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer store.Close()
	// The installation's own key was withdrawn when its builds were recorded.
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", err
	}
	build := a.in.installerBuild(store)
	build.Builder = reconcile.UpgradeBuilder
	build.SigningKey = private
	results, err := build.PublishAll(ctx)
	if err != nil {
		return "", err
	}
	config, err := a.in.ControllerConfig()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d modules built", len(results)), reconcile.AdoptUpgradeBuilds(ctx, config, public, results)
}

func (a engineAdder) replaceServices(ctx context.Context) (string, error) {
	in := a.in
	client := in.APIClient()
	defer client.Close()
	settings := map[string]string{"engine-socket": strings.TrimPrefix(in.Engine, "unix://")}
	for language, image := range in.toolchains {
		settings["toolchain-"+language] = image
	}
	if _, err := api.AssignmentAdd.Do(ctx, client, api.AssignIn{Module: controlplane.BuilderModule, Node: in.Node, Settings: settings}); err != nil {
		return "", err
	}
	if err := rollout.CheckOnlyControlPlaneIsPending(ctx, client, in.Node); err != nil {
		return "", err
	}
	if err := controlplane.PushNode(ctx, client, in.Node); err != nil {
		return "", err
	}
	if _, err := controlplane.AwaitBuilderIfAssigned(ctx, client, in.Node); err != nil {
		return "", err
	}
	return "the controller, the catalogue and the builder run in containers", os.Remove(in.Layout().ServicesFile())
}
