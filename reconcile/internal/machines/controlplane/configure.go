package controlplane

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/data/s3bucket"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// loginTimeout limits the test of new credentials.
const loginTimeout = 15 * time.Second

// configure replaces the addresses or passwords of external servers, for current and future members.
func (config Config) configure(ctx context.Context, c *extension.MethodContext, in api.ControlPlaneConfigureIn) (out api.ControlPlane, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	keys, err := config.readKeys(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	before, next := keys, &keys.services
	next.Database, next.S3 = cmp.Or(in.Database, next.Database), cmp.Or(in.S3, next.S3)
	next.Broker, next.BrokerAdmin = cmp.Or(in.Broker, next.Broker), cmp.Or(in.BrokerAdmin, next.BrokerAdmin)
	if err := checkServices(ctx, *next, before.services); err != nil {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "nothing was changed; correct the flags and try again"}
	}
	if keys.Files[external.File], err = json.Marshal(next); err != nil {
		return out, err
	}
	if err := config.ReplaceInstallation(ctx, c.Tx, keys.Installation); err != nil {
		return out, err
	}
	if out, err = list(ctx, c.Tx); err != nil {
		return out, err
	}
	changed := slices.DeleteFunc(keys.logins(), func(s secret) bool { return slices.Contains(before.logins(), s) })
	for _, member := range out.Members {
		if err := config.give(ctx, c.Tx, member.Node, changed); err != nil {
			return out, err
		}
	}
	if next.Broker != before.services.Broker {
		broker := schema.Broker{Addresses: strings.Join(external.Hosts(next.Broker), " "), CA: next.Broker.CA}
		if _, err := config.SetEndpoints(ctx, c.Context, c.Tx, api.EndpointsSetIn{Broker: &broker}); err != nil {
			return out, err
		}
	}
	return out, inventory.InvalidateAll(ctx, c.Context, c.Tx)
}

// checkServices verifies that new credentials work and lead to this mesh's data, as far as a controller can tell.
func checkServices(ctx context.Context, next, before external.Services) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	if external.Address(next.S3) != external.Address(before.S3) {
		return errors.New("the registry's content is in " + external.Address(before.S3) + ": the bucket cannot be changed")
	}
	if next.S3 != before.S3 {
		if err := checkBucket(ctx, next.S3); err != nil {
			return err
		}
	}
	if err := bus.NewConfig(next.BrokerAccount(bus.ControllerName, "")).Check(); err != nil {
		return err
	}
	accounts, err := bus.NewAdmin(next.BrokerAdmin).PasswordHashes(ctx)
	if err != nil {
		return err
	}
	if accounts[bus.ControllerName] == "" {
		return errors.New(external.Address(next.BrokerAdmin) + " is not this mesh's broker")
	}
	return checkDatabase(ctx, next.Database)
}

// checkBucket runs the test without which a registry does not start.
func checkBucket(ctx context.Context, credential schema.Credential) error {
	bucket, err := s3bucket.New(credential, nil) // the registry module has no proxy, even if the controller has
	if err != nil {
		return err
	}
	defer bucket.Close()
	return bucket.CheckAccess(ctx)
}

func checkDatabase(ctx context.Context, credential schema.Credential) error {
	url, err := store.CredentialURL(credential)
	if err != nil {
		return err
	}
	conn, err := store.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	// The caller holds the assignments' lock, so only the same database refuses it.
	if held, err := inventory.AssignmentsLocked(ctx, conn); err != nil || held {
		return err
	}
	return errors.New(external.Address(credential) + " is not the primary of this mesh's database")
}
