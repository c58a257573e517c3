package builds

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
)

// Limits of a preview rule.
const (
	maxPreviews     = 100
	maxPreviewGrace = 365 * 24 * 60 * 60 // seconds
)

var (
	environmentName = regexp.MustCompile(`^[a-z]([a-z0-9-]*[a-z0-9])?$`)
	invalidRef      = regexp.MustCompile(`[[:cntrl:][:space:]~:\\]|^[-/]|\.\.|/$|.{256}`)
)

// PutEnvironment creates an environment or preview rule, changes it, or restores a removed one with its data.
func PutEnvironment(ctx context.Context, tx pgx.Tx, in api.EnvironmentIn) (none api.Environment, _ error) {
	if err := checkEnvironment(in); err != nil {
		return none, err
	}
	parent, err := requireWatchedRepositoryID(ctx, tx, in.URL)
	if err != nil {
		return none, err
	}
	var limit, grace int
	if in.Name == api.Previews {
		if limit, grace, err = previewOptions(ctx, tx, in); err != nil {
			return none, err
		}
	}
	var stored bool
	err = tx.QueryRow(ctx, `SELECT catalogue.request_put_environment($1, $2, $3, NULL, $4, $5)`, parent, in.Name, in.Ref, limit, grace).Scan(&stored)
	if err != nil {
		return none, wrapCatalogueError(err, "add environment "+in.Name)
	}
	if !stored {
		return none, &api.Error{
			Code: api.CodeConflict, Message: "environment " + in.Name + " is being deleted", Remedy: "try again when mesh env ls no longer lists it",
		}
	}
	return FindEnvironment(ctx, tx, in.URL, in.Name)
}

func checkEnvironment(in api.EnvironmentIn) error {
	isBranchPattern := gitref.IsPattern(in.Ref) && strings.HasPrefix(in.Ref, "refs/") && !strings.HasPrefix(in.Ref, "refs/tags/")
	switch {
	case !environmentName.MatchString(in.Name) || len(in.Name) > catalogue.MaxEnvironmentName:
		return invalidInputError("invalid environment name %q: use up to %d lower-case letters, digits and dashes, as in staging",
			in.Name, catalogue.MaxEnvironmentName)
	case strings.HasPrefix(in.Name, catalogue.PreviewPrefix):
		return invalidInputError("environment names that start with %s are reserved for previews", catalogue.PreviewPrefix)
	case in.Name == api.Previews:
		if _, err := path.Match(in.Ref, ""); err != nil || in.Ref == "" || invalidRef.MatchString(in.Ref) || strings.HasPrefix(in.Ref, "refs/") {
			return invalidInputError("invalid branch pattern %q: use one such as 'preview/*'", in.Ref)
		}
	case invalidRef.MatchString(in.Ref) || strings.ContainsAny(in.Ref, "?[^") || isBranchPattern:
		return invalidInputError("invalid ref %q: name a branch, tag or commit, or a pattern of tags such as 'v1.*'", in.Ref)
	case in.Limit != nil || in.Grace != nil:
		return invalidInputError("a limit and a grace period apply only to previews")
	}
	return nil
}

// previewOptions returns the requested limit and grace period, or else the current ones, or else the defaults.
func previewOptions(ctx context.Context, tx pgx.Tx, in api.EnvironmentIn) (limit, grace int, _ error) {
	limit, grace = api.DefaultPreviewLimit, int(api.DefaultPreviewGrace.Seconds())
	current, err := matchingEnvironments(ctx, tx, in.URL, in.Name)
	if err != nil {
		return 0, 0, err
	}
	if len(current) > 0 {
		limit, grace = current[0].Limit, current[0].Grace
	}
	limit, grace = *cmp.Or(in.Limit, &limit), *cmp.Or(in.Grace, &grace)
	switch {
	case limit < 1 || limit > maxPreviews:
		err = invalidInputError("the preview limit must be between 1 and %d", maxPreviews)
	case grace < 0 || grace > maxPreviewGrace:
		err = invalidInputError("the grace period of previews must be between 0 and 365 days")
	}
	return limit, grace, err
}

// matchingEnvironments returns the environments with the given name. An empty url matches every repository.
func matchingEnvironments(ctx context.Context, q inventory.Queryer, url, name string) ([]api.Environment, error) {
	all, err := inventory.Environments(ctx, q)
	return slices.DeleteFunc(all, func(e api.Environment) bool { return e.Name != name || (url != "" && e.URL != url) }), err
}

// FindEnvironment returns the environment with a name. url may be empty if only one repository has that name.
func FindEnvironment(ctx context.Context, q inventory.Queryer, url, name string) (none api.Environment, _ error) {
	switch found, err := matchingEnvironments(ctx, q, url, name); {
	case err != nil:
		return none, err
	case len(found) == 0:
		return none, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no environment %q", name), Remedy: "mesh env ls"}
	case len(found) > 1:
		return none, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("%d repositories have an environment %s", len(found), name),
			Remedy: "choose one, as in --repo " + found[0].URL,
		}
	default:
		return found[0], nil
	}
}

// configurableID returns the catalogue's ID of a watched repository, or of its named environment or preview rule.
func configurableID(ctx context.Context, q inventory.Queryer, url, environment string) (int64, error) {
	if environment == "" {
		return requireWatchedRepositoryID(ctx, q, url)
	}
	found, err := FindEnvironment(ctx, q, url, environment)
	switch {
	case found.Preview:
		err = invalidInputError("a repository's previews are configured together: use %q instead of %q", api.Previews, environment)
	case found.Removed:
		err = &api.Error{Code: api.CodeConflict, Message: "environment " + environment + " was removed", Remedy: "add it again with mesh repo add"}
	}
	return found.ID, err
}

// AllowEnvironment changes an environment's permissions. Revoking one holds back the modules that need it, but
// does not stop them.
func AllowEnvironment(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.EnvironmentAllowIn) (none api.Environment, _ error) {
	for _, permission := range slices.Concat(in.Allow, in.Deny) {
		if err := isolation.CheckPermission(permission); err != nil {
			return none, invalidInputError("%s", err)
		}
	}
	id, err := configurableID(ctx, tx, in.URL, in.Name)
	if err != nil {
		return none, err
	}
	if _, err := tx.Exec(ctx, `SELECT catalogue.request_allow_environment($1, $2, $3)`, id, in.Allow, in.Deny); err != nil {
		return none, wrapCatalogueError(err, "change the permissions of environment "+in.Name)
	}
	if err := inventory.InvalidateAll(ctx, c, tx); err != nil {
		return none, err
	}
	return FindEnvironment(ctx, tx, in.URL, in.Name)
}

// SetAuto sets the policy for new commits of a repository or environment.
func SetAuto(ctx context.Context, tx pgx.Tx, in api.RepositoryAutoIn) error {
	if !slices.Contains([]string{"", api.AutoOff, api.AutoBuild, api.AutoDeploy}, in.Mode) {
		return invalidInputError("unknown policy %q: use build, deploy or off", in.Mode)
	}
	if in.Environment == "" && in.Mode == api.AutoOff {
		in.Mode = ""
	}
	id, err := configurableID(ctx, tx, in.URL, in.Environment)
	if err == nil {
		_, err = tx.Exec(ctx, `SELECT catalogue.request_auto_repository($1, $2)`, id, in.Mode)
	}
	return err
}

// RemoveEnvironment marks an environment as removed and revokes its build secrets. The controller then removes
// its modules from all nodes.
func RemoveEnvironment(ctx context.Context, tx pgx.Tx, in api.EnvironmentRemoveIn) error {
	found, err := FindEnvironment(ctx, tx, in.URL, in.Name)
	if err != nil {
		return err
	}
	if found.Preview && !found.Removed {
		return &api.Error{
			Code: api.CodeConflict, Message: in.Name + " would be created again, because " + found.Ref + " exists",
			Remedy: "delete the branch, or remove all previews with mesh env rm " + api.Previews,
		}
	}
	if err := removeAllBuildSecrets(ctx, tx, catalogue.SourceKey(found.URL, found.Name)); err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `SELECT catalogue.request_remove_environment($1, $2)`, found.ID, in.DeleteData)
	return err
}
