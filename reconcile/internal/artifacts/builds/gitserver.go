package builds

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Lifetimes of the tokens for the built-in git server.
const (
	operatorGitTokenLifetime = time.Hour
	builderGitTokenLifetime  = 7 * 24 * time.Hour // a job can wait in the queue while no builder runs
)

func (b *Builds) issueGitAccess(ctx context.Context, c *extension.MethodContext, _ api.None) (api.GitAccess, error) {
	out := api.GitAccess{Servers: []string{}, Expires: time.Now().Add(operatorGitTokenLifetime).UTC().Truncate(time.Second)}
	access, err := b.gitAccess(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	out.Credential = *access.Credential(out.Expires)
	out.Servers, err = catalogue.GitServerAddresses(ctx, c.Tx)
	return out, err
}

// gitCredentialsByBuilder is like [repositoryCredentialsByBuilder], but issues the credential itself for a repository
// on the built-in git server.
func (b *Builds) gitCredentialsByBuilder(ctx context.Context, q inventory.Queryer, url string) (map[string]schema.Sealed, bool, error) {
	builtIn, err := catalogue.NeedsGitServerCredential(ctx, q, url)
	if err != nil {
		return nil, false, err
	}
	if !builtIn {
		return repositoryCredentialsByBuilder(ctx, q, url)
	}
	access, err := b.gitAccess(ctx, q)
	if err != nil {
		return nil, false, err
	}
	plaintext, err := json.Marshal(access.For(url).Credential(time.Now().Add(builderGitTokenLifetime)))
	if err != nil {
		return nil, false, fmt.Errorf("encode the credential for the built-in git server: %w", err)
	}
	sealed, err := sealToBuilders(ctx, q, pki.RepositoryCredential, url, plaintext)
	return sealed, true, err
}

func (b *Builds) gitAccess(ctx context.Context, q inventory.Queryer) (issuer.GitAccess, error) {
	current, err := b.config.Secrets.CurrentIssuer(ctx, q, issuer.GitSecretName)
	if err != nil {
		return issuer.GitAccess{}, err
	}
	return current.GitAccess()
}
