package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// noCatalogueError returns the error for requests made before the catalogue has stored its key.
func noCatalogueError() error {
	return &api.Error{
		Code: api.CodeUnavailable, Message: "the catalogue has not started yet",
		Remedy: "check that the catalogue module is running: mesh status",
	}
}

// AddRepository asks the catalogue to watch a repository, or changes the ref of one that is already watched.
func AddRepository(ctx context.Context, tx pgx.Tx, in api.RepositoryAddIn) (api.Repository, error) {
	if err := checkRepositoryURL(in.URL); err != nil {
		return api.Repository{}, err
	}
	known, err := queryRepositories(ctx, tx, "")
	if err != nil {
		return api.Repository{}, err
	}
	if existing := matchWatchedURL(repositoryURLs(known), in.URL); existing != in.URL {
		return api.Repository{}, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("repository %s is already watched as %s", in.URL, existing),
			Remedy: "to change its ref, run mesh repo add " + existing + "; to change its URL, first run mesh repo rm " + existing,
		}
	}
	_, err = tx.Exec(ctx, `SELECT catalogue.request_add_repository($1, $2, $3)`, in.URL, in.Ref, in.Watch)
	if err != nil {
		return api.Repository{}, wrapCatalogueError(err, "add repository")
	}
	if in.Decides {
		if err := setStateRepository(ctx, tx, api.RepositoryStateIn{URL: in.URL, Decides: true}); err != nil {
			return api.Repository{}, err
		}
	}
	all, err := queryRepositories(ctx, tx, in.URL)
	if err != nil || len(all) == 0 {
		return api.Repository{URL: in.URL, Ref: in.Ref, Watch: in.Watch, State: "new"}, err
	}
	return all[0], nil
}

// checkRepositoryURL refuses an address that the catalogue could store but never fetch, such as one with git://.
func checkRepositoryURL(address string) error {
	_, err := giturl.Parse(address)
	if refusal, ok := errors.AsType[*giturl.Error](err); ok {
		return &api.Error{Code: api.CodeInvalidInput, Message: refusal.Address + ": " + refusal.Problem, Remedy: refusal.Remedy}
	}
	return err
}

func repositoryURLs(known []api.Repository) []string {
	all := make([]string, len(known))
	for i, r := range known {
		all[i] = r.URL
	}
	return all
}

// matchWatchedURL returns the entry of watchedURLs that names the same repository as rawURL, or rawURL itself
// if no entry does.
func matchWatchedURL(watchedURLs []string, rawURL string) string {
	parsed, err := giturl.Parse(rawURL)
	if err != nil || slices.Contains(watchedURLs, rawURL) {
		return rawURL
	}
	slices.Sort(watchedURLs)
	for _, candidate := range watchedURLs {
		if u, err := giturl.Parse(candidate); err == nil && u.Key() == parsed.Key() {
			return candidate
		}
	}
	return rawURL
}

// wrapCatalogueError converts a validation error from a catalogue SQL function to an API error. Any other
// error is prefixed with the name of the failed operation.
func wrapCatalogueError(err error, operation string) error {
	var pg *pgconn.PgError
	if errors.As(err, &pg) && pg.Code == "22023" {
		return &api.Error{Code: api.CodeInvalidInput, Message: pg.Message}
	}
	return fmt.Errorf("%s: %w", operation, err)
}

// RequestRepository asks the catalogue to change a watched repository, by calling the SQL function
// catalogue.<function>(url, arguments...). It returns a not-found error if the repository is not watched.
func RequestRepository(ctx context.Context, tx pgx.Tx, function, url string, arguments ...any) error {
	if function == "request_remove_repository" {
		if err := errors.Join(removeAllBuildSecrets(ctx, tx, url), deleteGeneratedFiles(ctx, tx, url)); err != nil {
			return err
		}
	}
	var known bool
	call := `SELECT catalogue.` + function + `($1`
	for i := range arguments {
		call += fmt.Sprintf(", $%d", i+2)
	}
	if err := tx.QueryRow(ctx, call+`)`, append([]any{url}, arguments...)...).Scan(&known); err != nil {
		return wrapCatalogueError(err, function)
	}
	if !known {
		remedy := "mesh repo ls"
		if known, err := queryRepositories(ctx, tx, ""); err == nil && matchWatchedURL(repositoryURLs(known), url) != url {
			remedy = "it is watched as " + matchWatchedURL(repositoryURLs(known), url)
		}
		return &api.Error{Code: api.CodeNotFound, Message: "repository " + url + " is not watched", Remedy: remedy}
	}
	if function == "request_remove_repository" {
		return deleteSnapshot(ctx, tx, url)
	}
	return nil
}

// ListRepositories returns the repositories that the scope covers, or that hold one of its modules.
func (b *Builds) ListRepositories(ctx context.Context, q inventory.Queryer, scope extension.Scope) (api.RepositoryListOut, error) {
	var out api.RepositoryListOut
	var err error
	if out.Repositories, err = Repositories(ctx, q); err != nil {
		return out, err
	}
	if !scope.Limited {
		out.Notices, err = UnmatchedWebhooks(ctx, q)
		return out, err
	}
	covered := func(r api.Repository) bool {
		return scope.Covers("repository", r.URL) || scope.Module(upload.ModuleOf(r.URL))
	}
	modules, err := b.StatusesOf(ctx, q, scope.IDs("module"))
	if err != nil {
		return api.RepositoryListOut{}, err
	}
	out.Repositories = slices.DeleteFunc(out.Repositories, func(r api.Repository) bool {
		return !covered(r) && !slices.ContainsFunc(modules, func(m api.ModuleStatus) bool { return m.Repository == r.URL })
	})
	for i, r := range out.Repositories {
		if !covered(r) {
			out.Repositories[i].Message = "" // it can quote any path of the repository
		}
	}
	return out, nil
}

// Repositories returns the watched repositories, sorted by URL.
func Repositories(ctx context.Context, q inventory.Queryer) ([]api.Repository, error) {
	return queryRepositories(ctx, q, "")
}

func queryRepositories(ctx context.Context, q inventory.Queryer, url string) ([]api.Repository, error) {
	rows, err := q.Query(ctx, `
SELECT url, ref, watch, CASE WHEN suspended THEN '`+api.RepositorySuspended+`' ELSE state END, message, coalesce(commit, ''),
  modules, last_checked, last_success, auto,
  NOT suspended AND coalesce(refresh_requested > last_checked, last_checked IS NULL), CASE WHEN commit IS NULL THEN '' ELSE coalesce(head_ref, '') END
FROM catalogue.repositories r WHERE NOT removed AND parent_id IS NULL AND ($1 = '' OR url = $1) ORDER BY url`, url)
	if err != nil {
		return nil, fmt.Errorf("list watched repositories: %w", err)
	}
	out, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Repository, error) {
		var r api.Repository
		var checked, success *time.Time
		err := row.Scan(&r.URL, &r.Ref, &r.Watch, &r.State, &r.Message, &r.Commit, &r.Modules, &checked, &success, &r.Auto, &r.Pending, &r.HeadRef)
		if checked != nil {
			r.LastChecked = *checked
		}
		if success != nil {
			r.LastSuccess = *success
		}
		r.Remedy = repositoryRemedy(r)
		return r, err
	})
	if err != nil {
		return nil, fmt.Errorf("list watched repositories: %w", err)
	}
	if out == nil {
		out = []api.Repository{}
	}
	return out, errors.Join(fillCredentialInfo(ctx, q, out), attachWebhookStatus(ctx, q, out))
}

// repositoryRemedy returns the suggested fix for a repository's state, or "" if none is needed.
func repositoryRemedy(r api.Repository) string {
	return strings.ReplaceAll(reasons.Repositories.Remedy(r.State), "URL", r.URL)
}
