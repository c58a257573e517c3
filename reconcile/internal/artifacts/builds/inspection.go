package builds

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func (b *Builds) launchPlanMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.RepositoryInspect, extension.Options{
			LongPoll: true, Secret: true, Validate: extension.Valid(validateRepositoryInspection),
		}, b.inspectProject),
		extension.Handle(api.SnapshotInspect, extension.Options{
			LongPoll: true, Secret: true, Validate: extension.Valid(validateSnapshotInspection), Resources: extension.On("module", inspectedModule),
		}, b.inspectProject),
		extension.Handle(api.LaunchCompare, extension.Options{
			LongPoll: true, Validate: extension.Valid(validateComparison),
			Resources: extension.On("module", func(in api.LaunchCompareIn) string { return in.Module }),
		}, compareLaunch),
	}
}

func validateComparison(in api.LaunchCompareIn) error {
	if in.Module == "" {
		return errors.New("a comparison needs a module")
	}
	return nil
}

func inspectedModule(in api.InspectIn) string {
	module, _ := inspection.Request{LaunchOptions: in.Options, Image: in.Image, Compose: in.Compose}.Snapshot()
	return cmp.Or(module, in.Options.Name)
}

func validateRepositoryInspection(in api.InspectIn) error {
	if in.Image+in.Compose+in.Toolchain != "" {
		return errors.New("specify only a repository")
	}
	address, err := giturl.Parse(in.Repository)
	if err != nil {
		return err
	}
	if _, isPath := address.Local(); isPath {
		return errors.New("the address must be that of a repository on a server, such as https://git.example.org/team/shop.git")
	}
	return nil
}

func validateSnapshotInspection(in api.InspectIn) error {
	given := slices.DeleteFunc([]string{in.Image, in.Compose, in.Toolchain}, func(field string) bool { return field == "" })
	if in.Repository+in.Ref != "" || in.Credential != nil || len(given) != 1 {
		return errors.New("specify only an image, only a Compose file, or only a toolchain")
	}
	return nil
}

// inspectProject has a builder read a project. The controller holds the mesh's keys, so it neither fetches nor parses one.
//
// Nothing is stored: if another controller receives the repeated request, it starts the job again.
func (b *Builds) inspectProject(ctx context.Context, c *extension.MethodContext, in api.InspectIn) (api.Inspection, error) {
	if pending := b.findInspection(in.Resume); pending != nil && pending.caller == c.Caller.Name {
		return b.awaitInspection(ctx, pending)
	}
	request := inspection.Request{
		LaunchOptions: in.Options, Image: inspection.TaggedImage(in.Image), Compose: in.Compose, Toolchain: in.Toolchain,
		Repository: in.Repository, Ref: in.Ref, Credential: in.Credential, BuildLimits: in.BuildLimits,
		Protected: apiclient.ProtectedPages(ctx, asCaller(c), in.Options),
	}
	var err error
	if in.Repository != "" {
		err = addWatchedRepository(ctx, c.Store, &request)
	} else if in.Toolchain == "" {
		err = addStoredSnapshot(ctx, asCaller(c), &request)
	}
	if refusal, ok := errors.AsType[*schema.LaunchError](err); ok {
		return api.Inspection{Refusal: refusal}, nil
	}
	if err != nil {
		return api.Inspection{}, err
	}
	pending, err := b.startInspection(ctx, c, request)
	if err != nil {
		return api.Inspection{}, err
	}
	return b.awaitInspection(ctx, pending)
}

// addWatchedRepository gives a request the URL, ref and generated files of its repository, if that is watched in any spelling.
func addWatchedRepository(ctx context.Context, q inventory.Queryer, request *inspection.Request) error {
	all, err := Repositories(ctx, q)
	if err != nil {
		return err
	}
	address := matchWatchedURL(repositoryURLs(all), request.Repository)
	i := slices.IndexFunc(all, func(r api.Repository) bool { return r.URL == address })
	if i < 0 {
		return nil
	}
	if err := request.Follow(address, all[i].Ref); err != nil {
		return err
	}
	request.Stored, err = generatedFiles(ctx, q, address)
	return err
}

// addStoredSnapshot gives a request the module.json of an earlier launch of the same source, or else the settings of its image.
func addStoredSnapshot(ctx context.Context, caller api.Caller, request *inspection.Request) error {
	module, origin := request.Snapshot()
	stored, err := visibleSnapshot(ctx, caller, module)
	switch {
	case err != nil:
		return err
	case stored.Origin == origin:
		generated, err := api.RepositoryGenerated.Do(ctx, caller, api.RepositoryRef{URL: stored.Repository})
		if err != nil {
			return err
		}
		request.Stored = generated.Files
		return nil
	case request.Image != "":
		settings, err := api.ImageInspect.Do(ctx, caller, api.ImageRef{Name: request.Image})
		if err != nil {
			return err
		}
		request.Ports, request.Volumes = settings.Ports, settings.Volumes
		return nil
	}
	return nil
}
