package registries

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/registry"
)

// ErrNone says that the mesh uses no registry yet.
var ErrNone = errors.New("the mesh uses no registry yet")

// homes are where a mesh's registry keeps what it has: modules, and what was carried in.
var homes = []string{"modules/*", "carried/*"}

// Token is what a program of the mesh pulls with, and pushes modules with if push is set. It
// lasts until the key changes, so that nodes pull while no controller runs. Every registry of
// the mesh believes it.
func Token(key ed25519.PrivateKey, subject string, push bool) string {
	pull := []string{registry.ActionPull}
	access := []registry.Access{{Repository: homes[0], Actions: pull}, {Repository: homes[1], Actions: pull}}
	if push {
		access[0].Actions = append(access[0].Actions, registry.ActionPush)
	}
	return registry.SignToken(key, registry.Claims{Subject: subject, Access: access})
}

// Client reaches the registry in use, to read from it. The caller closes it.
func (r *Registries) Client(ctx context.Context, q inventory.Queryer) (*registry.Client, error) {
	used, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return nil, err
	}
	if used == nil {
		return nil, ErrNone
	}
	return r.client(*used, append(reading(), listing))
}

// Retained reaches the registry in use, to take out what nothing needs. While it is still being
// brought what the one before has, what is there of an image may be half of it: then there is none.
// It may not push: what somebody who may speaks of counts as new there.
func (r *Registries) Retained(ctx context.Context, q inventory.Queryer) (*registry.Client, error) {
	used, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return nil, err
	}
	if used == nil {
		return nil, ErrNone
	}
	copied, err := readCopy(ctx, q, used.Node)
	if err != nil {
		return nil, err
	}
	if copied != nil && copied.State != api.CopyDone {
		return nil, fmt.Errorf("%s is still being copied to; mesh registry ls says how far it is", used.Name())
	}
	access := reading()
	for i := range access {
		access[i].Actions = append(access[i].Actions, registry.ActionDelete)
	}
	return r.client(*used, append(access, registry.Access{
		Repository: registry.WholeRegistry, Actions: []string{registry.ActionList, registry.ActionCollect},
	}))
}

// listing allows listing the repositories.
var listing = registry.Access{Repository: registry.WholeRegistry, Actions: []string{registry.ActionList}}

// reading allows to read everything there is.
func reading() []registry.Access {
	var access []registry.Access
	for _, home := range homes {
		access = append(access, registry.Access{Repository: home, Actions: []string{registry.ActionPull}})
	}
	return access
}

// writing allows to add to everything there is.
func writing() []registry.Access {
	access := reading()
	for i := range access {
		access[i].Actions = append(access[i].Actions, registry.ActionPush)
	}
	return access
}

// tokenTime is how long a token of the controller's own lasts: it is made for one use, and the
// longest is a copy.
const tokenTime = 24 * time.Hour

func (r *Registries) client(of inventory.Registry, access []registry.Access) (*registry.Client, error) {
	now := time.Now()
	return registry.NewClient(registry.Config{
		URL: of.URL, CA: of.CA, Fingerprint: of.Fingerprint, Attempts: 3, Log: r.config.Log,
		Token: registry.SignToken(r.config.Key, registry.Claims{Subject: "controller", IssuedAt: now, Expires: now.Add(tokenTime), Access: access}),
	})
}
