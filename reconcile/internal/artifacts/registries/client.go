package registries

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// ErrNone is returned when the mesh has no active registry.
var ErrNone = errors.New("the mesh uses no registry yet")

// repositoryPatterns match all repositories of a mesh's registry: built modules and imported images.
var repositoryPatterns = []string{"modules/*", "carried/*"}

// Token returns a token that allows pulling from all of the mesh's registries and, if allowPush is set,
// pushing modules. The token is valid until it is revoked, so nodes can pull while no controller is
// running.
func Token(key ed25519.PrivateKey, subject string, allowPush bool) string {
	pull := []string{registry.ActionPull}
	access := []registry.Access{{Repository: repositoryPatterns[0], Actions: pull}, {Repository: repositoryPatterns[1], Actions: pull}}
	if allowPush {
		access[0].Actions = append(access[0].Actions, registry.ActionPush)
	}
	return registry.SignToken(key, registry.Claims{Subject: subject, Access: access})
}

// Client returns a read-only client for the active registry. The caller must close it.
func (r *Registries) Client(ctx context.Context, q inventory.Queryer) (*registry.Client, error) {
	used, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return nil, err
	}
	if used == nil {
		return nil, ErrNone
	}
	return r.newClient(*used, append(pullPermissions(), listAccess))
}

// RetentionClient returns a client that can delete from the active registry. It fails during a copy to that
// registry, because the images there may be incomplete.
//
// The client deliberately lacks push permission. With that permission, merely accessing content would mark it
// as recently uploaded and protect it from garbage collection.
func (r *Registries) RetentionClient(ctx context.Context, q inventory.Queryer) (*registry.Client, error) {
	used, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return nil, err
	}
	if used == nil {
		return nil, ErrNone
	}
	copied, err := readRegistryCopyStatus(ctx, q, used.Node)
	if err != nil {
		return nil, err
	}
	if copied != nil && copied.State != api.CopyDone {
		return nil, fmt.Errorf("%s is not ready: content is being copied into it; mesh registry ls shows the progress", used.Name())
	}
	access := pullPermissions()
	for i := range access {
		access[i].Actions = append(access[i].Actions, registry.ActionDelete)
	}
	return r.newClient(*used, append(access, registry.Access{
		Repository: registry.WholeRegistry, Actions: []string{registry.ActionList, registry.ActionCollect},
	}))
}

// listAccess allows listing the repositories.
var listAccess = registry.Access{Repository: registry.WholeRegistry, Actions: []string{registry.ActionList}}

// pullPermissions returns permission to pull from all repositories.
func pullPermissions() []registry.Access {
	var access []registry.Access
	for _, pattern := range repositoryPatterns {
		access = append(access, registry.Access{Repository: pattern, Actions: []string{registry.ActionPull}})
	}
	return access
}

// pushAccess returns permission to pull from and push to all repositories.
func pushAccess() []registry.Access {
	access := pullPermissions()
	for i := range access {
		access[i].Actions = append(access[i].Actions, registry.ActionPush)
	}
	return access
}

// tokenTTL is the lifetime of the controller's registry tokens. Each operation uses a single token, so the
// TTL must cover the longest operation, which is copying a whole registry.
const tokenTTL = 24 * time.Hour

func (r *Registries) newClient(target inventory.Registry, access []registry.Access) (*registry.Client, error) {
	now, server := time.Now(), target.Credential()
	return registry.NewClient(registry.Config{
		URL: server.URL, Addresses: server.Addresses, CA: server.CA, Fingerprint: server.Fingerprint, Attempts: 3, Log: r.config.Log,
		Token: registry.SignToken(r.config.Key, registry.Claims{Subject: "controller", IssuedAt: now, Expires: now.Add(tokenTTL), Access: access}),
	})
}
