package reconcile

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/schema"
)

// AdoptInput is the initial state of a mesh, as provided by the installer.
type AdoptInput struct {
	Config       Config               `json:"-"`
	Node         api.NodeAddIn        `json:"node"` // includes the node's public keys
	Platform     string               `json:"platform"`
	Schema       int                  `json:"schema"` // newest schema version that the host supports
	Capabilities []string             `json:"capabilities"`
	Operator     string               `json:"operator"` // name of the first operator
	Token        string               `json:"token"`    // the operator's token; only its hash is stored
	Foundation   []schema.Resource    `json:"foundation,omitempty"`
	Registry     *inventory.Registry  `json:"registry,omitempty"`   // the registry started by the installer
	Results      []schema.Result      `json:"results"`              // the installer's builds, with their manifests
	SigningKey   ed25519.PublicKey    `json:"signingKey,omitempty"` // verifies the provenance of Results
	Assignments  []api.Assignment     `json:"assignments"`
	Given        []GivenSecret        `json:"given,omitempty"`
	Repository   *api.RepositoryAddIn `json:"repository,omitempty"`
}

// GivenSecret is a module secret whose value is supplied rather than generated.
type GivenSecret struct {
	Module string `json:"module"`
	Name   string `json:"name"`
	Value  []byte `json:"value"`
}

// AdoptOutput holds the node's first signed declaration and the modules that were held back (left out of it).
type AdoptOutput struct {
	Declaration schema.Declaration `json:"declaration"`
	Blocked     []api.Blocked      `json:"blocked,omitempty"`
}

// adoptedBy is recorded in place of an operator name for changes made by the installer.
const adoptedBy = inventory.OriginGenesis

// Adopt creates the controller's schema and records a new mesh in one transaction: the first node, the
// operator, the installer's builds and the assignments. It returns the node's first declaration and records
// it as pushed. Adopt is idempotent.
//
// The pool must connect as the controller's role. If in.Repository is set, the catalogue's schema must
// already exist, because the repository is added in the same transaction.
func Adopt(ctx context.Context, pool *store.Pool, in AdoptInput) (AdoptOutput, error) {
	var out AdoptOutput
	err := runInstallerTransaction(ctx, in.Config, pool, func(_ *extension.Context, tx pgx.Tx) error {
		if err := recordInitialState(ctx, tx, in); err != nil {
			return err
		}
		var err error
		out, err = ensureFirstDeclaration(ctx, tx, in)
		return err
	})
	if err != nil {
		return out, fmt.Errorf("record the new mesh and its first node %s: %w", in.Node.Name, err)
	}
	return out, nil
}

// runInstallerTransaction migrates the core extensions' tables and then calls fn in one transaction. It
// starts no workers and does not connect to the broker. An advisory lock stops concurrent installers from
// both recording a first declaration.
func runInstallerTransaction(ctx context.Context, config Config, pool *store.Pool, fn func(*extension.Context, pgx.Tx) error) error {
	host, err := extension.New(extension.Config{
		Store: pool, Mesh: config.Mesh, Manual: true,
		Extensions: []extension.Extension{
			{Name: "inventory", Migrations: inventory.Migrations()},
			{Name: "secrets", Migrations: config.newSecretStore().Extension().Migrations},
			{Name: "builds", Migrations: builds.Migrations()},
			{Name: "delivery", Migrations: delivery.Migrations()},
			{Name: "backup", Migrations: backup.Migrations()},
		},
	})
	if err != nil {
		return err
	}
	if err := host.Initialize(ctx); err != nil {
		return err
	}
	c := host.Context()
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.adopt'))`); err != nil {
			return err
		}
		if err := delivery.CatchUp(ctx, tx); err != nil {
			return err
		}
		return fn(c, tx)
	})
	return errors.Join(err, host.Stop(ctx))
}

func recordInitialState(ctx context.Context, tx pgx.Tx, in AdoptInput) error {
	if err := inventory.PutNode(ctx, tx, in.Node); err != nil {
		return err
	}
	if err := inventory.SetPlatform(ctx, tx, in.Node.Name, in.Platform, in.Schema, in.Capabilities); err != nil {
		return err
	}
	if in.Operator != "" {
		if err := extension.PutOperator(ctx, tx, in.Operator, in.Token); err != nil {
			return err
		}
	}
	if err := inventory.PutFoundation(ctx, tx, in.Node.Name, in.Foundation); err != nil {
		return err
	}
	if in.Registry != nil {
		if err := inventory.PutRegistry(ctx, tx, *in.Registry); err != nil {
			return err
		}
	}
	for _, result := range in.Results {
		if err := builds.Adopt(ctx, tx, adoptedBy, result); err != nil {
			return err
		}
	}
	if in.SigningKey != nil {
		if err := builds.AdoptSigningKey(ctx, tx, adoptedBy, in.SigningKey); err != nil {
			return err
		}
	}
	for _, a := range in.Assignments {
		a.Origin = inventory.OriginGenesis
		if a.Node == "" {
			a.Node = in.Node.Name
		}
		if err := inventory.PutAssignment(ctx, tx, a); err != nil {
			return err
		}
	}
	return addRepositoryToCatalogue(ctx, tx, in.Repository)
}

// addRepositoryToCatalogue asks the catalogue to watch the repository that the mesh was built from.
func addRepositoryToCatalogue(ctx context.Context, tx pgx.Tx, repository *api.RepositoryAddIn) error {
	if repository == nil {
		return nil
	}
	return store.Exec(ctx, tx, "add repository "+repository.URL+" to the catalogue",
		`SELECT `+catalogue.Schema+`.request_add_repository($1, $2, $3)`, repository.URL, repository.Ref, repository.Watch)
}

// ensureFirstDeclaration computes the node's declaration and records it as generation 1. If a declaration was
// already pushed to the node, it returns that declaration instead.
func ensureFirstDeclaration(ctx context.Context, tx pgx.Tx, in AdoptInput) (AdoptOutput, error) {
	var out AdoptOutput
	secretStore, node := in.Config.newSecretStore(), in.Node.Name
	pushed, err := delivery.LastPushed(ctx, tx, node)
	if err != nil {
		return out, err
	}
	if pushed == nil {
		for _, secret := range in.Given {
			if err := secretStore.Give(ctx, tx, node, secret.Module, secret.Name, secret.Value); err != nil {
				return out, err
			}
		}
	}
	composed, err := in.Config.composeNode(ctx, tx, node)
	if err != nil {
		return out, err
	}
	out.Blocked = composed.Blocked
	if pushed != nil {
		out.Declaration = *pushed
		return out, nil
	}
	update := delivery.UpdateTo(composed, composed.Wanted)
	update.RetryAll = true
	out.Declaration, err = in.Config.sendToInstaller(ctx, tx, backup.FirstEpoch, update)
	return out, err
}

// composeNode composes a node without the extensions' sections and devices, and returns it.
func (c Config) composeNode(ctx context.Context, tx pgx.Tx, node string) (parts.Node, error) {
	if _, err := (desired.Composer{Secrets: c.newSecretStore()}).Compose(ctx, tx, nil, nil, node); err != nil {
		return parts.Node{}, err
	}
	return delivery.ReadPushed(ctx, tx, node)
}

// sendToInstaller stores a node's next declaration, and returns it for the installer to hand to the host.
func (c Config) sendToInstaller(ctx context.Context, tx pgx.Tx, epoch int64, update delivery.Update) (none schema.Declaration, _ error) {
	sender := delivery.New(delivery.Config{Key: c.DeclarationKey, Epoch: epoch})
	if _, err := sender.Send(ctx, nil, tx, delivery.Origin{By: adoptedBy, Installer: true}, update); err != nil {
		return none, err
	}
	signed, err := delivery.LastPushed(ctx, tx, update.Node)
	if err != nil {
		return none, err
	}
	return *signed, nil
}
