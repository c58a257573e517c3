package genesis

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/mesh-control/mesh/genesis/internal/initbuild"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
)

// AssembleSource copies each Mesh module from a checkout to modules/<name> in the Git repository bareRepo. It
// commits the copies and returns the head commit.
//
// Each copy must be self-contained, because a build reads only its own directory. In the checkout, however,
// the controller, catalogue and builder share one go.mod. A Go program without its own go.mod therefore gets
// copies of go.mod, go.sum and the packages that it imports. Other packages are left out, so changing them
// causes no rebuild. See package internal/source.
//
// excludedModules lists modules to omit. For example, the broker module is not needed if the broker runs as a
// plain process, and its base image may be unavailable.
//
// An unchanged checkout adds no commit. The first commit is reproducible, because it uses the checkout's
// commit time.
func AssembleSource(ctx context.Context, checkout, bareRepo string, excludedModules ...string) (string, error) {
	return source.Assemble(ctx, checkout, bareRepo, source.Without(excludedModules...))
}

// fetchSource imports Mesh's source, with the installation's plugins, into the repository that the catalogue will watch.
func (in *installSteps) fetchSource(ctx context.Context) (string, error) {
	set, err := plugins.Load(in.Layout())
	if err != nil {
		return "", err
	}
	return in.fetchSourceWith(ctx, set)
}

func (in *installSteps) fetchSourceWith(ctx context.Context, set plugins.Set) (string, error) {
	commit, err := in.installSource(ctx, cmp.Or(in.Source, "."), set)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("commit %.12s in %s", commit, in.SourceURL()), nil
}

// installSource gives the mesh the source at location, or for "" its present source, with a set of plugins. It returns the commit.
func (in *installSteps) installSource(ctx context.Context, location string, set plugins.Set) (string, error) {
	commit, err := in.writeLocalSource(ctx, location, set)
	if err != nil {
		return "", err
	}
	if in.Services.HasSource() {
		return source.Publish(ctx, in.Layout(), in.Services.Source)
	}
	return commit, nil
}

func (in *installSteps) writeLocalSource(ctx context.Context, location string, set plugins.Set) (string, error) {
	if location != "" && len(set) == 0 {
		return source.Import(ctx, in.Layout(), location, in.moduleEdit(ctx))
	}
	draft, _, err := in.draftSource(ctx, location, set)
	if err != nil {
		return "", err
	}
	defer draft.Close()
	return draft.Install(ctx)
}

// moduleEdit adapts a checkout's modules to this installation.
func (in *installSteps) moduleEdit(ctx context.Context) source.Edit {
	switch {
	case in.Engine == noengine.Name:
		return noengine.Edit(ctx, in.Layout())
	case in.Foundation == FoundationProcesses || in.Services.HasBroker():
		return source.Without("broker")
	}
	return source.Without()
}

// sourceRepository returns the request that makes the catalogue watch Mesh's source.
func (in *installSteps) sourceRepository() *api.RepositoryAddIn {
	repository := &api.RepositoryAddIn{URL: in.SourceURL(), Ref: "refs/heads/main"}
	if !in.Services.HasSource() {
		repository.Watch = layout.Repositories + "/mesh.git"
	}
	return repository
}

// buildInitialModules builds and publishes Mesh's own modules, unless the mesh is already running.
func (in *installSteps) buildInitialModules(ctx context.Context) (string, error) {
	if in.Layout().HandedOver() {
		return "skipped: the mesh now builds its own modules", nil
	}
	client, err := in.Servers.RegistryClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	return in.withGoProxyAllowed(ctx, in.installerBuild(client).Run)
}

func (in *installSteps) installerBuild(client *registry.Client) initbuild.Build {
	return initbuild.Build{
		Layout: in.Layout(), Node: in.Node, Carried: in.CarriedDirectory(),
		Engine: in.Engine, GoImage: in.toolchains["go"], GoProxy: in.goProxyForBuilds(in.machineGoProxy),
		GitAddress: net.JoinHostPort(in.Address, strconv.Itoa(in.Ports.Git)), SourceURL: in.SourceURL(),
		Registry: client, SigningKey: in.Keys.InitBuilder, Out: in.Out,
	}
}
