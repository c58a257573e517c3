package builds

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// Size limits for a repository's build secrets. They are needed because a build job must fit in one broker
// message, and the job contains an encrypted copy of the secrets for every builder.
const (
	maxSecretBytes           = 64 << 10
	maxRepositorySecretBytes = 128 << 10
)

var secretName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$`)

func (b *Builds) apiMethodsForBuildSecrets() []extension.Method {
	return []extension.Method{
		extension.Handle(api.BuildSecretSet, requireRepositoryPermission(func(in api.BuildSecretIn) string { return in.URL }), b.setBuildSecret),
		extension.Handle(api.BuildSecretRemove, requireRepositoryPermission(func(in api.BuildSecretRef) string { return in.URL }), b.removeBuildSecret),
		extension.Handle(api.BuildSecretList, requireRepositoryPermission(func(in api.RepositoryRef) string { return in.URL }),
			func(ctx context.Context, c *extension.MethodContext, in api.RepositoryRef) (out api.BuildSecretsOut, err error) {
				out.Secrets, err = listRepositoryBuildSecrets(ctx, c.Tx, in.URL)
				return out, err
			}),
	}
}

func requireRepositoryPermission[In any](url func(In) string) extension.Options {
	return extension.Options{Resources: extension.On("repository", url)}
}

func storageKeyForBuildSecret(repository int64, name string) extension.Secret {
	return extension.Secret{Name: fmt.Sprintf("builds/secret/%d/%s", repository, name)}
}

// repositoryID returns the id of a watched repository, or 0.
func repositoryID(ctx context.Context, q inventory.Queryer, url string) (id int64, err error) {
	err = q.QueryRow(ctx, `SELECT id FROM catalogue.repositories WHERE url = $1 AND NOT removed`, url).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, nil
	}
	return id, err
}

func requireWatchedRepositoryID(ctx context.Context, q inventory.Queryer, url string) (int64, error) {
	id, err := repositoryID(ctx, q, url)
	if err == nil && id == 0 {
		err = &api.Error{Code: api.CodeNotFound, Message: "repository " + giturl.Redact(url) + " is not watched", Remedy: "mesh repo ls"}
	}
	return id, err
}

func (b *Builds) setBuildSecret(ctx context.Context, c *extension.MethodContext, in api.BuildSecretIn) (none api.None, _ error) {
	if !secretName.MatchString(in.Name) {
		return none, invalidInputError("a secret's name must consist of up to 63 letters, digits, dots, dashes and underscores, such as npmrc")
	}
	if len(in.Value) == 0 || len(in.Value) > maxSecretBytes {
		return none, invalidInputError("secret %s must have between 1 byte and %d KiB", in.Name, maxSecretBytes>>10)
	}
	id, err := configurableID(ctx, c.Tx, in.URL, in.Environment)
	if err != nil {
		return none, err
	}
	others, err := store.Value[int](ctx, c.Tx, "store build secret "+in.Name, `
INSERT INTO mesh.build_secrets (repository_id, name, size, set_by) VALUES ($1, $2, $3, $4)
ON CONFLICT (repository_id, name) DO UPDATE SET size = $3, set_by = $4, set_at = excluded.set_at
RETURNING (SELECT coalesce(sum(o.size), 0) FROM mesh.build_secrets o WHERE o.repository_id = $1 AND o.name <> $2)`,
		id, in.Name, len(in.Value), c.Caller.Name)
	if err != nil {
		return none, err
	}
	if others+len(in.Value) > maxRepositorySecretBytes {
		return none, invalidInputError("the build secrets of repository %s would exceed %d KiB; remove one with mesh repo secret rm",
			in.URL, maxRepositorySecretBytes>>10)
	}
	return none, b.config.Secrets.Put(ctx, c.Tx, storageKeyForBuildSecret(id, in.Name), in.Value)
}

func (b *Builds) removeBuildSecret(ctx context.Context, c *extension.MethodContext, in api.BuildSecretRef) (none api.None, _ error) {
	id, err := configurableID(ctx, c.Tx, in.URL, in.Environment)
	if err != nil {
		return none, err
	}
	deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.build_secrets WHERE repository_id = $1 AND name = $2`, id, in.Name)
	if err != nil {
		return none, fmt.Errorf("remove build secret %s: %w", in.Name, err)
	}
	if deleted.RowsAffected() == 0 {
		return none, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("repository %s has no build secret %q", in.URL, in.Name), Remedy: "mesh repo secret ls " + in.URL,
		}
	}
	return none, b.config.Secrets.Delete(ctx, c.Tx, storageKeyForBuildSecret(id, in.Name))
}

// removeAllBuildSecrets revokes the secrets of a repository that is about to be removed.
func removeAllBuildSecrets(ctx context.Context, tx pgx.Tx, url string) error {
	id, err := repositoryID(ctx, tx, url)
	if err == nil {
		_, err = tx.Exec(ctx, `DELETE FROM mesh.build_secrets WHERE repository_id = $1`, id)
	}
	if err == nil {
		err = secrets.DeleteByPrefix(ctx, tx, storageKeyForBuildSecret(id, "").Name)
	}
	if err != nil {
		return fmt.Errorf("remove build secrets from repository %s: %w", url, err)
	}
	return nil
}

// listRepositoryBuildSecrets lists the build secrets of a repository and of its environments.
func listRepositoryBuildSecrets(ctx context.Context, q inventory.Queryer, url string) ([]api.BuildSecret, error) {
	id, err := requireWatchedRepositoryID(ctx, q, url)
	if err != nil {
		return nil, err
	}
	environments, err := inventory.Environments(ctx, q)
	if err != nil {
		return nil, err
	}
	ids := []int64{id}
	for _, environment := range environments {
		if environment.URL == url {
			ids = append(ids, environment.ID)
		}
	}
	return listBuildSecrets(ctx, q, ids...)
}

func listBuildSecrets(ctx context.Context, q inventory.Queryer, repositories ...int64) ([]api.BuildSecret, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.BuildSecret], "list build secrets", `
SELECT s.name, s.set_by, s.set_at, r.environment
FROM mesh.build_secrets s JOIN catalogue.repositories r ON r.id = s.repository_id WHERE r.id = ANY($1) ORDER BY 4, 1`, repositories)
}

// decryptBuildSecrets returns the values of a repository's build secrets, keyed by name.
func (b *Builds) decryptBuildSecrets(ctx context.Context, q inventory.Queryer, url string) (map[string][]byte, error) {
	id, err := repositoryID(ctx, q, url)
	if err != nil || id == 0 {
		return nil, err
	}
	granted, err := listBuildSecrets(ctx, q, id)
	if err != nil {
		return nil, err
	}
	values := map[string][]byte{}
	for _, secret := range granted {
		if values[secret.Name], err = b.config.Secrets.Resolve(ctx, storageKeyForBuildSecret(id, secret.Name)); err != nil {
			return nil, err
		}
	}
	return values, nil
}
