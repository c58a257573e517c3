package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// launch gives a module its source, config and grants, and deploys it. Each of those calls can be repeated.
type launch struct {
	deploy
	Launch api.LaunchIn `json:"launch"`        // without its secrets
	URL    string       `json:"url,omitempty"` // of the watched repository
	Read   time.Time    `json:"read,omitzero"` // when the catalogue had read it
}

// launchSecrets is the part of a request that is stored encrypted, until the operation ends.
type launchSecrets struct {
	Config     map[string]string            `json:"config"`
	Credential *schema.RepositoryCredential `json:"credential"`
}

func (s *service) launchMethod() extension.Method {
	options := extension.Options{Validate: extension.Valid(validateLaunch), Resources: extension.On("module", func(in api.LaunchIn) string { return in.Module })}
	return extension.Handle(api.OperationLaunch, options, s.startLaunch)
}

func validateLaunch(in api.LaunchIn) error {
	switch {
	case in.Module == "":
		return errors.New("a launch needs a module")
	case (in.Repository == "") == (in.Snapshot == ""):
		return errors.New("a launch needs either a repository or a snapshot")
	case in.Snapshot != "" && (in.Ref != "" || in.Credential != nil || len(in.Files) > 0):
		return errors.New("a ref, a credential and generated files need a repository")
	case (in.Tenant != "" || in.Pool != "") && in.BuildOnly:
		return errors.New("a tenant and a pool apply to replicas, so they cannot be set for a launch that only builds")
	case in.Tenant != "" && tenancy.CheckName(in.Tenant) != nil:
		return tenancy.CheckName(in.Tenant)
	case in.Replicas < 0:
		return errors.New("the number of replicas cannot be negative")
	}
	if in.Repository != "" {
		if _, err := giturl.Parse(in.Repository); err != nil {
			return err
		}
	}
	return api.ConfigChangeIn{Set: in.Config}.Check()
}

// checkLaunchPool refuses another pool for a placed module. That would add replicas with empty volumes, and a launch shows no plan.
func checkLaunchPool(ctx context.Context, c *extension.MethodContext, in api.LaunchIn, before baseline) error {
	if in.Pool == "" {
		return nil
	}
	pools, err := capacity.ReplicaPools(ctx, c.Tx, in.Module)
	if err != nil {
		return err
	}
	if unplaced := len(pools) == 0 && !before.Assigned; unplaced || slices.Contains(pools, in.Pool) {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: in.Module + " already has replicas outside the pool " + in.Pool,
		Remedy: "omit --pool; to add replicas there, run mesh deploy " + in.Module + " --pool " + in.Pool,
	}
}

func (s *service) startLaunch(ctx context.Context, c *extension.MethodContext, in api.LaunchIn) (api.Operation, error) {
	before, err := admitDeploy(ctx, c.Tx, in.Module, in.Tenant != "")
	if err != nil {
		return api.Operation{}, err
	}
	if err := checkLaunchPool(ctx, c, in, before); err != nil {
		return api.Operation{}, err
	}
	secrets, err := json.Marshal(launchSecrets{in.Config, in.Credential})
	if err != nil {
		return api.Operation{}, err
	}
	in.Config, in.Credential = nil, nil
	request := api.DeployIn{Module: in.Module, Snapshot: in.Snapshot, Retry: true}
	if in.Replicas > 0 || in.Tenant != "" || in.Pool != "" {
		request.Place = &api.PlaceIn{Module: in.Module, Tenant: in.Tenant, Pool: in.Pool}
	}
	if in.Replicas > 0 {
		request.Place.Replicas = &in.Replicas
	}
	status := api.Operation{Kind: api.KindLaunch, Module: in.Module, Step: api.DeploySource}
	op, err := s.start(ctx, c, status, &launch{Request: request, Before: before, Launch: in})
	if err != nil {
		return api.Operation{}, err
	}
	return op.Operation, c.Secrets.Put(ctx, c.Tx, extension.Secret{Name: op.key()}, secrets)
}

func readLaunchSecrets(ctx context.Context, r *runner) (secrets launchSecrets, _ error) {
	stored, err := r.Secrets.Resolve(ctx, extension.Secret{Name: r.key()})
	if err == nil {
		err = json.Unmarshal(stored, &secrets)
	}
	return secrets, err
}

func (l *launch) cleanUp(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	if err := l.concludeBuilds(ctx, c, tx, op); err != nil {
		return err
	}
	return c.Secrets.Delete(ctx, tx, extension.Secret{Name: op.key()})
}

func (l *launch) advance(ctx context.Context, r *runner) error {
	stages := []stage{{api.DeploySource, l.watchSource}, {api.DeployPoll, l.adoptSource}, {api.DeployBuild, l.build}, {api.DeployGrant, l.grant}}
	if !l.Launch.BuildOnly {
		stages = append(stages, stage{api.DeployPlan, l.plan}, stage{api.DeployRelease, l.release})
	}
	return l.runStages(ctx, r, stages)
}

// watchSource asks the catalogue to read the source.
func (l *launch) watchSource(ctx context.Context, r *runner) error {
	if l.Launch.Snapshot != "" {
		snapshot, err := findSnapshot(ctx, r)
		if err != nil {
			return err
		}
		l.URL = snapshot.Repository
	} else if err := l.addRepository(ctx, r); err != nil {
		return err
	}
	return l.Poll.request(ctx, r, r.API, l.URL)
}

func (l *launch) addRepository(ctx context.Context, r *runner) error {
	client := r.asRequester()
	visible, err := api.RepositoryList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	repository := findRepository(visible.Repositories, l.Launch.Repository)
	if repository.URL == "" {
		if repository, err = api.RepositoryAdd.Do(ctx, client, api.RepositoryAddIn{URL: l.Launch.Repository, Ref: l.Launch.Ref}); err != nil {
			return err
		}
	}
	l.URL = repository.URL
	secrets, err := readLaunchSecrets(ctx, r)
	if err == nil && secrets.Credential != nil {
		_, err = api.RepositoryCredential.Do(ctx, client, api.RepositoryCredentialIn{URL: l.URL, Credential: *secrets.Credential})
	}
	if err == nil && len(l.Launch.Files) > 0 {
		_, err = api.RepositoryGenerate.Do(ctx, client, api.GeneratedFiles{URL: l.URL, Files: l.Launch.Files})
	}
	return err
}

// findRepository returns the repository that a URL names, in any spelling, or the zero value.
func findRepository(all []api.Repository, url string) api.Repository {
	key := func(url string) string {
		if parsed, err := giturl.Parse(url); err == nil {
			return parsed.Key()
		}
		return url
	}
	if i := slices.IndexFunc(all, func(r api.Repository) bool { return key(r.URL) == key(url) }); i >= 0 {
		return all[i]
	}
	return api.Repository{}
}

// adoptSource waits until the module comes from the source, stores its config, and decides what to build.
func (l *launch) adoptSource(ctx context.Context, r *runner) error {
	stale, err := l.Poll.await(ctx, r, firstReadTimeout)
	if err != nil {
		return err
	}
	watched, err := builds.Repositories(ctx, r.Store)
	if err != nil {
		return err
	}
	if repository := findRepository(watched, l.URL); repository.State != repositoryOK {
		return l.failUnreadable(ctx, r, repository)
	}
	l.Read = cmp.Or(l.Read, r.Clock.Now())
	if err := l.awaitModule(ctx, r, watched); err != nil {
		return err
	}
	if err := l.configure(ctx, r); err != nil {
		return err
	}
	if l.Launch.TakeOver { // only a build from the new source records the handover that [launch.grant] accepts
		manifests, err := inventory.Manifests(ctx, r.Store)
		if err != nil {
			return err
		}
		current, built := manifests[r.Module]
		l.NoCache = built && current.Document.Source.Repository != l.URL
	}
	return l.chooseBuilds(ctx, r, stale || l.NoCache)
}

func (l *launch) failUnreadable(ctx context.Context, r *runner, repository api.Repository) error {
	if l.Launch.Tentative && repository.URL != "" && repository.Modules == 0 {
		if _, err := api.RepositoryRemove.Do(ctx, r.asRequester(), api.RepositoryRef{URL: l.URL}); err != nil {
			return err
		}
	}
	line, _, _ := strings.Cut(strings.TrimPrefix(repository.Message, l.URL+": "), "\n")
	return &api.Error{
		Code: api.CodeConflict, Reason: api.ReasonUnreadableSource, Subject: l.URL,
		Message: strings.TrimSuffix("the mesh has not read "+l.URL+": "+cmp.Or(repository.State, "it is no longer watched")+": "+line, ": "),
		Remedy:  strings.TrimSpace(repository.Remedy + "\nthen run the command again"),
	}
}

// awaitModule waits until the module comes from the new source. A takeover stops watching the old one, unless that has other modules.
func (l *launch) awaitModule(ctx context.Context, r *runner, watched []api.Repository) error {
	modules, err := listModules(ctx, r)
	if err != nil {
		return err
	}
	refuse := func(message, remedy string) error {
		return &api.Error{Code: api.CodeConflict, Message: message, Remedy: remedy}
	}
	current := modules[r.Module].Repository
	old := findRepository(watched, current)
	switch {
	case current == l.URL:
		return nil
	case current == "":
		return refuse(l.URL+" has no module "+r.Module, "mesh repo show "+l.URL)
	case l.Launch.TakeOver && old.Modules > 1:
		return refuse(r.Module+" comes from "+current+", which has other modules too", "delete its module.json there, then run the command again")
	case l.Launch.TakeOver && old.URL != "":
		if _, err := api.RepositoryRemove.Do(ctx, r.asRequester(), api.RepositoryRef{URL: old.URL}); err != nil {
			return err
		}
	case r.Clock.Now().Sub(l.Read) > pollTimeout:
		return refuse(r.Module+" still comes from "+current, "mesh repo show "+l.URL)
	}
	return errWaiting
}

func (l *launch) configure(ctx context.Context, r *runner) error {
	if len(l.Launch.Revoke) > 0 {
		if _, err := api.ModuleGrantChange.Do(ctx, r.once("revoke"), api.ModuleGrantIn{Module: r.Module, Revoke: l.Launch.Revoke}); err != nil {
			return err
		}
	}
	secrets, err := readLaunchSecrets(ctx, r)
	if err != nil {
		return err
	}
	if len(secrets.Config) > 0 {
		// The launch's plan has chosen the variables for the source that is about to be built.
		client := parent.Operation{Config: parent.Config{AllowUnused: true, AllowShadowed: true}}.Client(r.asRequester())
		if _, err := api.ConfigChange.Do(ctx, client, api.ConfigChangeIn{Module: r.Module, Set: secrets.Config}); err != nil {
			return err
		}
	}
	if missing := l.Launch.Missing; len(missing) > 0 {
		return &api.Error{
			Code: api.CodeConflict, Reason: api.ReasonMissingConfig, Message: r.Module + " requires a value for " + strings.Join(missing, ", "),
			Remedy: compose.SetConfigCommand(r.Module, missing) + "\nthen run the command again",
		}
	}
	return nil
}

// grant must follow the build, which revokes the module's grants if it comes from another repository.
func (l *launch) grant(ctx context.Context, r *runner) error {
	if len(l.Launch.Grant) > 0 {
		if _, err := api.ModuleGrantChange.Do(ctx, r.asRequester(), api.ModuleGrantIn{Module: r.Module, Grant: l.Launch.Grant}); err != nil {
			return err
		}
	}
	if !l.Launch.TakeOver {
		return nil
	}
	if _, err := api.ModuleAccept.Do(ctx, r.asRequester(), api.ModuleAcceptIn{Module: r.Module}); !api.HasCode(err, api.CodeConflict) {
		return err
	}
	return nil // it has no data to accept
}
