package genesis

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/localnode"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// handOverToController transfers control of the mesh from the installer to the controller. It stores the
// initial state in the database, applies the first declaration, and waits for the controller to respond.
func (in *installSteps) handOverToController(ctx context.Context) (string, error) {
	if !in.Layout().HandedOver() {
		if err := in.seedDatabaseAndStartController(ctx); err != nil {
			return "", err
		}
	} else {
		in.Authenticate(ctx) // the first token may have been replaced
	}
	if err := in.StoreInstallationFilesInDatabase(ctx); err != nil {
		return "", err
	}
	client := in.APIClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	info, err := retry.Do(ctx, func() (api.VersionInfo, error) { return api.SystemVersion.Do(ctx, client, api.None{}) })
	if err != nil {
		return "", in.LocalNodeHost().WithProblems(fmt.Errorf("controller at %s is not responding: %w", in.ControllerURL(), err))
	}
	err = errors.Join(in.setPrivateRange(ctx, client), in.setDomain(ctx, client), in.SetPublicAddress(ctx, client))
	return fmt.Sprintf("controller of mesh %s is running at %s", info.Mesh, in.ControllerURL()), err
}

func (in *installSteps) seedDatabaseAndStartController(ctx context.Context) error {
	databases, err := in.Servers.Databases()
	if err != nil {
		return err
	}
	pool, err := store.WaitOpen(ctx, databases.Catalogue)
	if err != nil {
		return err
	}
	defer pool.Close()
	if err := catalogue.Migrate(ctx, pool); err != nil {
		return err
	}
	input, err := in.buildInitialControllerState(ctx)
	if err != nil {
		return err
	}
	controllerPool, err := store.WaitOpen(ctx, input.Config.Database)
	if err != nil {
		return err
	}
	defer controllerPool.Close()
	out, err := reconcile.Adopt(ctx, controllerPool, input)
	if err != nil {
		return err
	}
	return in.applyFirstDeclaration(ctx, out)
}

// applyFirstDeclaration applies the controller's first declaration, and records on disk that the controller
// has taken over from the installer.
func (in *installSteps) applyFirstDeclaration(ctx context.Context, first reconcile.AdoptOutput) error {
	if err := servers.BlockedError(first.Blocked); err != nil {
		return err
	}
	if err := in.LocalNodeHost().Apply(ctx, "first.json", first.Declaration); err != nil {
		return err
	}
	return fsutil.WriteJSON(in.Layout().HandOverFile(), map[string]any{"generation": first.Declaration.Generation, "hash": first.Declaration.Hash})
}

func (in *installSteps) buildInitialControllerState(ctx context.Context) (reconcile.AdoptInput, error) {
	input := reconcile.AdoptInput{
		Operator: "operator", Token: in.Keys.Token, SigningKey: in.Keys.InitBuilder.Public().(ed25519.PublicKey),
		Repository: in.sourceRepository(),
	}
	var err error
	if input.Config, err = in.ControllerConfig(); err != nil {
		return input, err
	}
	var report schema.Report
	if input.Node, report, err = in.describeNode(ctx); err != nil {
		return input, err
	}
	input.Platform, input.Schema, input.Capabilities = report.Agent.Platform, report.Agent.Schema, report.Capabilities
	modules, err := source.Modules(ctx, in.Layout())
	if err != nil {
		return input, err
	}
	for _, module := range modules {
		result, err := in.Layout().ReadResult(module)
		if err != nil {
			return input, err
		}
		input.Results = append(input.Results, *result)
	}
	catalogueSettings := in.initialSettings(ctx, "catalogue")
	catalogueSettings["poll"] = "10s"
	input.Assignments = []api.Assignment{
		{Module: "controller", Node: in.Node, Settings: in.initialSettings(ctx, "controller")},
		{Module: "catalogue", Node: in.Node, Settings: catalogueSettings},
	}
	if input.Given, err = in.ControlPlaneSecrets(input.Config); err != nil {
		return input, err
	}
	records, err := in.Servers.Backend().DatabaseRecords(ctx)
	if err != nil {
		return input, err
	}
	input.Foundation, input.Registry = records.Resources, &records.Registry
	input.Assignments = append(input.Assignments, records.Assignments...)
	input.Given = append(input.Given, records.Secrets...)
	return input, nil
}

// describeNode returns this machine's public keys and its host's status.
func (in *installSteps) describeNode(ctx context.Context) (api.NodeAddIn, schema.Report, error) {
	identity, err := host.LoadIdentity(in.Layout().Host())
	if err != nil {
		return api.NodeAddIn{}, schema.Report{}, err
	}
	public := identity.Public(in.Node)
	report, err := localnode.Report(ctx, in.Layout().Host())
	return api.NodeAddIn{Name: in.Node, Address: in.Address, PublicAddress: in.PublicAddress, Identity: public.Identity, SealingKey: public.Sealing}, report, err
}

// assignBuilder deploys the builder on this node: it creates the builder's account, assigns the module and
// pushes. If an earlier installer run already did so, it only waits for the builder. Pushing again could
// deploy changes that an operator has made but not yet pushed.
func (in *installSteps) assignBuilder(ctx context.Context) (string, error) {
	client := in.APIClient()
	defer client.Close()
	if done, err := journal.Succeeded(in.Layout(), "builder"); err != nil {
		return "", err
	} else if done {
		return controlplane.AwaitBuilderIfAssigned(ctx, client, in.Node)
	}
	builders, err := api.BuilderList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	issued := false
	for _, b := range builders.Builders {
		issued = issued || b.Node == in.Node
	}
	if !issued {
		if _, err := api.BuilderIssue.Do(ctx, client, api.NodeRef{Node: in.Node}); err != nil {
			return "", err
		}
	}
	_, err = api.AssignmentAdd.Do(ctx, client, api.AssignIn{
		Module: controlplane.BuilderModule, Node: in.Node, Settings: in.initialSettings(ctx, controlplane.BuilderModule),
	})
	if err != nil {
		return "", err
	}
	if err := controlplane.PushNode(ctx, client, in.Node); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	return controlplane.AwaitBuilderConnected(ctx, client, in.Node)
}

func (in *installSteps) waitForCatalogueToReadSource(ctx context.Context) (string, error) {
	client := in.APIClient()
	defer client.Close()
	if err := controlplane.SetRepositoryToken(ctx, client, in.Services.Source); err != nil {
		return "", err
	}
	return controlplane.AwaitCatalogue(ctx, client, in.SourceURL())
}
