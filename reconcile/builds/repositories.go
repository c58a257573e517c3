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

	"github.com/mesh-control/mesh/internal/giturl"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// noCatalogue is answered while the catalogue has made no tables.
func noCatalogue() error {
	return &api.Error{
		Code: api.CodeUnavailable, Message: "the catalogue has not started yet",
		Remedy: "see that the module catalogue runs: mesh status",
	}
}

// AddRepository has the catalogue watch a repository, or another ref of one that it watches.
func AddRepository(ctx context.Context, tx pgx.Tx, in api.RepositoryAddIn) (api.Repository, error) {
	ready, err := hasTable(ctx, tx, sourcesTable)
	if err != nil {
		return api.Repository{}, err
	}
	if !ready {
		return api.Repository{}, noCatalogue()
	}
	known, err := repositories(ctx, tx, "")
	if err != nil {
		return api.Repository{}, err
	}
	if as := watchedAs(urls(known), in.URL); as != in.URL {
		return api.Repository{}, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("the mesh watches %s already, as %s", in.URL, as),
			Remedy: "mesh repo add " + as + " changes its ref; mesh repo rm " + as + " makes way for another address",
		}
	}
	_, err = tx.Exec(ctx, `SELECT catalogue.request_add_repository($1, $2, $3)`, in.URL, in.Ref, in.Watch)
	if err != nil {
		return api.Repository{}, refusedBy(err, "add repository")
	}
	if in.Decides {
		if err := decideRepository(ctx, tx, api.RepositoryStateIn{URL: in.URL, Decides: true}); err != nil {
			return api.Repository{}, err
		}
	}
	all, err := repositories(ctx, tx, in.URL)
	if err != nil || len(all) == 0 {
		return api.Repository{URL: in.URL, Ref: in.Ref, Watch: in.Watch, State: "new"}, err
	}
	return all[0], nil
}

func urls(known []api.Repository) []string {
	all := make([]string, len(known))
	for i, r := range known {
		all[i] = r.URL
	}
	return all
}

// watchedAs is the one of the known addresses that is of the same repository as this one, however
// each is written; the address itself when there is none.
func watchedAs(known []string, address string) string {
	asked, err := giturl.Parse(address)
	if err != nil || slices.Contains(known, address) {
		return address
	}
	slices.Sort(known)
	for _, one := range known {
		if u, err := giturl.Parse(one); err == nil && u.Key() == asked.Key() {
			return one
		}
	}
	return address
}

// refusedBy gives the words in which the catalogue's functions refuse.
func refusedBy(err error, doing string) error {
	var pg *pgconn.PgError
	if errors.As(err, &pg) && pg.Code == "22023" {
		return &api.Error{Code: api.CodeInvalidInput, Message: pg.Message}
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// RequestRepository calls one of the catalogue's functions about a repository; arguments are
// what it takes after the URL.
func RequestRepository(ctx context.Context, tx pgx.Tx, function, url string, arguments ...any) error {
	ready, err := hasTable(ctx, tx, sourcesTable)
	if err != nil {
		return err
	}
	if !ready {
		return noCatalogue()
	}
	if function == "request_remove_repository" {
		if err := removeAllBuildSecrets(ctx, tx, url); err != nil {
			return err
		}
	}
	var known bool
	call := `SELECT catalogue.` + function + `($1`
	for i := range arguments {
		call += fmt.Sprintf(", $%d", i+2)
	}
	if err := tx.QueryRow(ctx, call+`)`, append([]any{url}, arguments...)...).Scan(&known); err != nil {
		return refusedBy(err, function)
	}
	if !known {
		remedy := "mesh repo ls"
		if known, err := repositories(ctx, tx, ""); err == nil && watchedAs(urls(known), url) != url {
			remedy = "it is watched as " + watchedAs(urls(known), url)
		}
		return &api.Error{Code: api.CodeNotFound, Message: "the mesh watches no repository " + url, Remedy: remedy}
	}
	return nil
}

func listRepositories(ctx context.Context, q inventory.Queryer) (api.RepositoryListOut, error) {
	var out api.RepositoryListOut
	var err error
	if out.Repositories, err = Repositories(ctx, q); err != nil {
		return out, err
	}
	out.Notices, err = StrayNotices(ctx, q)
	return out, err
}

// Repositories lists what the catalogue watches, by URL.
func Repositories(ctx context.Context, q inventory.Queryer) ([]api.Repository, error) {
	ready, err := hasTable(ctx, q, sourcesTable)
	if err != nil || !ready {
		return []api.Repository{}, err
	}
	return repositories(ctx, q, "")
}

func repositories(ctx context.Context, q inventory.Queryer, url string) ([]api.Repository, error) {
	rows, err := q.Query(ctx, `
SELECT url, ref, watch, CASE WHEN suspended THEN '`+api.RepositorySuspended+`' ELSE state END, message, coalesce(commit, ''),
  modules, last_checked, last_success
FROM catalogue.repositories WHERE NOT removed AND ($1 = '' OR url = $1) ORDER BY url`, url)
	if err != nil {
		return nil, fmt.Errorf("read repositories: %w", err)
	}
	out, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Repository, error) {
		var r api.Repository
		var checked, success *time.Time
		err := row.Scan(&r.URL, &r.Ref, &r.Watch, &r.State, &r.Message, &r.Commit, &r.Modules, &checked, &success)
		if checked != nil {
			r.LastChecked = *checked
		}
		if success != nil {
			r.LastSuccess = *success
		}
		r.Remedy = remedy(r)
		return r, err
	})
	if err != nil {
		return nil, fmt.Errorf("read repositories: %w", err)
	}
	if out == nil {
		out = []api.Repository{}
	}
	return out, errors.Join(readCredentials(ctx, q, out), readHooks(ctx, q, out))
}

// remedy is what to do about a repository's state; "" of one that needs nobody.
func remedy(r api.Repository) string {
	return strings.ReplaceAll(reasons.Repositories.Helps(r.State), "URL", r.URL)
}
