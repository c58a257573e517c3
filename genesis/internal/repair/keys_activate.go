package repair

import (
	"context"
	"crypto/ed25519"
	"os"
	"slices"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host"
)

// activate makes this machine use the keys that the database has committed to. Each step can be repeated.
func (s *keySwitch) activate(ctx context.Context) error {
	printStep(s.Out, "installing the new keys on this machine")
	if err := s.installKeys(); err != nil {
		return err
	}
	if err := s.StoreInstallationFilesInDatabase(ctx); err != nil {
		return err
	}
	change, err := s.describe(s.Installation)
	if err != nil {
		return err
	}
	printStep(s.Out, "replacing the broker's accounts")
	if err := s.replaceAccounts(ctx, change); err != nil {
		return err
	}
	next, err := s.redeclare(ctx, change)
	if err != nil {
		return err
	}
	printStep(s.Out, "restarting the host")
	broker, err := s.Servers.BrokerCredential(bus.NodeName(s.Node), s.Keys.NodeAccount)
	if err != nil {
		return err
	}
	s.state.Restarted = time.Now()
	if err := s.LocalNodeHost().SetKeys(ctx, s.Keys.Declaration.Public().(ed25519.PublicKey), broker); err != nil {
		return err
	}
	printStep(s.Out, "restarting the servers, the controller and the catalogue")
	if err := s.LocalNodeHost().ApplyModules(ctx, next.Declaration, append(s.Servers.Modules(), compose.FoundationModule, "controller", "catalogue")); err != nil {
		return err
	}
	s.state.Declared = true
	return s.saveState()
}

func (s *keySwitch) installKeys() error {
	if !s.isExchanged() {
		if err := keys.Exchange(s.Layout(), s.staged()); err != nil {
			return err
		}
		if err := s.Load(); err != nil {
			return err
		}
	}
	if err := host.ReplaceIdentity(s.Layout().Host(), s.staged().Host()); err != nil {
		return err
	}
	key, err := os.ReadFile(s.staged().NodePath(recovery.CatalogueKey))
	if err != nil {
		return err
	}
	return files.Write(s.Layout().NodePath(recovery.CatalogueKey), key, 0o600, files.KeepOwner)
}

func (s *keySwitch) replaceAccounts(ctx context.Context, change reconcile.KeyChange) error {
	old, err := s.withStagedKeys()
	if err != nil {
		return err
	}
	admin, err := s.Servers.TakeOverBroker(ctx, &old.Servers)
	if err != nil {
		return s.LocalNodeHost().WithProblems(err)
	}
	return change.ReplaceAccounts(ctx, admin, bus.ControllerAccount(s.Keys.ControllerAccount), bus.NodeAccount(s.Node, s.Keys.NodeAccount))
}

func (s *keySwitch) redeclare(ctx context.Context, change reconcile.KeyChange) (next reconcile.AdoptOutput, _ error) {
	records, err := s.Servers.Backend().DatabaseRecords(ctx)
	if err != nil {
		return next, err
	}
	for _, service := range records.Resources {
		service.Env["CA_FINGERPRINT"] = pki.Fingerprint(s.Keys.CA.Cert) // restarts a process, which reads its certificate from its own file
	}
	given, err := s.ControlPlaneSecrets(change.Config)
	if err != nil {
		return next, err
	}
	// The logins of external servers stay, and an operator may have replaced them since the installation.
	given = slices.DeleteFunc(append(given, records.Secrets...), func(secret reconcile.GivenSecret) bool {
		return secret.Name == external.RegistrySecret ||
			(secret.Name == "database" && s.Services.HasDatabase()) || (secret.Name == "broker-admin" && s.Services.HasBroker())
	})
	next, err = change.Redeclare(ctx, reconcile.Servers{Foundation: records.Resources, Registry: records.Registry, Given: given})
	if err != nil {
		return next, err
	}
	return next, servers.BlockedError(next.Blocked)
}

// finish closes the sessions that an old password has opened, and deletes the installer's old keys.
func (s *keySwitch) finish(ctx context.Context) error {
	if err := s.Servers.EndDatabaseSessions(ctx, s.state.Restarted); err != nil {
		return err
	}
	return s.discard()
}
