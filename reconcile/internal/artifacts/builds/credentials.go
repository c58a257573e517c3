package builds

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// setRepositoryCredential stores a Git repository's credential, encrypted so that only the catalogue can read
// it. The catalogue later encrypts a copy for each builder.
func setRepositoryCredential(ctx context.Context, tx pgx.Tx, in api.RepositoryCredentialIn) (api.RepositoryCredentialOut, error) {
	if err := checkCredential(in.URL, in.Credential); err != nil {
		return api.RepositoryCredentialOut{}, err
	}
	plaintext, err := json.Marshal(in.Credential)
	if err != nil {
		return api.RepositoryCredentialOut{}, fmt.Errorf("encode repository credential: %w", err)
	}
	kind := api.CredentialToken
	if in.Credential.PrivateKey != "" {
		kind = api.CredentialSSHKey
	}
	return api.RepositoryCredentialOut{URL: in.URL, Kind: kind}, sealAndStoreRepositorySecret(ctx, tx, in.URL, pki.RepositoryCredential, kind, plaintext)
}

// checkCredential verifies that a credential is valid and suits the repository's URL scheme.
func checkCredential(address string, c schema.RepositoryCredential) error {
	refuse := func(message, remedy string) error {
		return &api.Error{Code: api.CodeInvalidInput, Message: message, Remedy: remedy}
	}
	u, err := giturl.Parse(address)
	if err != nil {
		return refuse(err.Error(), "mesh repo ls lists the watched repositories")
	}
	switch {
	case u.Scheme == giturl.File:
		return refuse(u.String()+" is local to the catalogue's machine and needs no credential", "")
	case u.Scheme == giturl.SSH && c.PrivateKey == "":
		return refuse("an SSH URL requires a private key", "mesh repo credential "+address+" --ssh-key FILE --known-hosts FILE")
	case u.Scheme == giturl.SSH && len(c.HostKeys) == 0:
		return refuse("no host key is pinned", "pass a known_hosts file with the server's key: --known-hosts FILE")
	case u.Scheme != giturl.SSH && (c.Password == "" || c.PrivateKey != ""):
		return refuse("an HTTP URL requires a token and cannot use a private key", "mesh repo credential "+address+" --token-file FILE")
	}
	if err := git.CheckCredential(&c); err != nil {
		return refuse(err.Error(), "provide an OpenSSH private key and host keys in known_hosts format")
	}
	return nil
}

// sealAndStoreRepositorySecret stores a repository secret in the catalogue's database, with one encrypted
// copy for each catalogue instance.
func sealAndStoreRepositorySecret(ctx context.Context, tx pgx.Tx, url, purpose, kind string, plaintext []byte) error {
	keys, err := store.Rows(ctx, tx, pgx.RowTo[[]byte], "read the catalogue's public keys",
		`SELECT public_key FROM catalogue.instances ORDER BY fingerprint`)
	if err != nil {
		return err
	}
	if len(keys) == 0 {
		return noCatalogueError()
	}
	var version int64
	if err := tx.QueryRow(ctx, `SELECT catalogue.request_secret_version()`).Scan(&version); err != nil {
		return fmt.Errorf("allocate a version number for secret %q of repository %s: %w", purpose, url, err)
	}
	sealed := make([]schema.Sealed, len(keys))
	for i, key := range keys {
		if sealed[i], err = pki.SealRepository(key, purpose, url, version, plaintext); err != nil {
			return err
		}
	}
	return RequestRepository(ctx, tx, "request_set_secret", url, purpose, kind, version, sealed)
}

// removeRepositorySecret deletes a repository's secret from the catalogue, for every recipient that it was
// encrypted to.
func removeRepositorySecret(ctx context.Context, tx pgx.Tx, url, purpose string) error {
	var known bool
	if err := tx.QueryRow(ctx, `SELECT catalogue.request_remove_secret($1, $2)`, url, purpose).Scan(&known); err != nil {
		return fmt.Errorf("remove secret %q from repository %s: %w", purpose, url, err)
	}
	if !known {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("repository %s has no %s", url, purpose), Remedy: "mesh repo show " + url}
	}
	return nil
}

// fillCredentialInfo sets the Credential field of each repository that has a Git credential. The field gives
// the credential's kind and the builders that can decrypt it.
func fillCredentialInfo(ctx context.Context, q inventory.Queryer, repositories []api.Repository) error {
	rows, err := q.Query(ctx, `
SELECT r.url, c.kind, c.given_at,
  coalesce((SELECT array_agg(t.name ORDER BY t.name) FROM catalogue.sealed s JOIN catalogue.recipients t ON t.fingerprint = s.recipient
    WHERE s.repository_id = c.repository_id AND s.purpose = c.purpose), '{}')
FROM catalogue.secrets c JOIN catalogue.repositories r ON r.id = c.repository_id WHERE c.purpose = $1`, pki.RepositoryCredential)
	if err != nil {
		return fmt.Errorf("list repository credentials: %w", err)
	}
	var url string
	var info api.RepositoryCredentialInfo
	_, err = pgx.ForEachRow(rows, []any{&url, &info.Kind, &info.Given, &info.Builders}, func() error {
		at := slices.IndexFunc(repositories, func(r api.Repository) bool { return r.URL == url })
		if at >= 0 {
			found := info
			repositories[at].Credential = &found
		}
		info.Builders = nil
		return nil
	})
	if err != nil {
		return fmt.Errorf("list repository credentials: %w", err)
	}
	return nil
}

// sealTimeout limits how long a build job waits for its repository credential, which the catalogue must first
// encrypt for a builder. On timeout, the controller sends the job anyway and the builder reports the missing
// credential.
const sealTimeout = time.Minute

// repositoryCredentialsByBuilder returns a Git repository's credential, encrypted separately for each
// builder. The catalogue creates these encrypted copies. ready is false if the credential exists but has no
// copies yet.
func repositoryCredentialsByBuilder(ctx context.Context, q inventory.Queryer, url string) (credentials map[string]schema.Sealed, ready bool, err error) {
	rows, err := q.Query(ctx, `
SELECT coalesce(t.name, ''), coalesce(s.recipient, ''), coalesce(s.info, ''), coalesce(s.data, '')
FROM catalogue.secrets c JOIN catalogue.repositories r ON r.id = c.repository_id
LEFT JOIN (catalogue.sealed s JOIN catalogue.recipients t ON t.fingerprint = s.recipient)
  ON s.repository_id = c.repository_id AND s.purpose = c.purpose
WHERE r.url = $1 AND NOT r.removed AND c.purpose = $2`, url, pki.RepositoryCredential)
	if err != nil {
		return nil, false, fmt.Errorf("read the sealed credential for repository %s: %w", url, err)
	}
	credentials, ready = map[string]schema.Sealed{}, true
	var name string
	var sealed schema.Sealed
	_, err = pgx.ForEachRow(rows, []any{&name, &sealed.Recipient, &sealed.Info, &sealed.Data}, func() error {
		if ready = name != ""; ready {
			credentials[name] = sealed
		}
		sealed.Data = nil
		return nil
	})
	if err != nil {
		return nil, false, fmt.Errorf("read the sealed credential for repository %s: %w", url, err)
	}
	return credentials, ready, nil
}
