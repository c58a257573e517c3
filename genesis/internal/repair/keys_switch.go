package repair

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
)

// keyChange is stored on disk from the moment that the new keys are complete.
type keyChange struct {
	Old      string `json:"old"`                // fingerprint of the old CA
	Declared bool   `json:"declared,omitempty"` // the control plane runs with the new keys
	// Restarted is when the control plane was last restarted. Older database sessions are closed.
	Restarted time.Time `json:"restarted,omitzero"`
}

// keySwitch replaces the keys of the installation. The new ones are first written to a staging layout. One transaction then commits
// the mesh to them. A run that finds it uncommitted discards them; otherwise it repeats the steps after the commit.
type keySwitch struct {
	*installation.Installation
	state keyChange
}

// staged has the new keys, and after the exchange the installer's old ones.
func (s *keySwitch) staged() layout.Layout { return layout.Layout{Dir: s.Layout().StagedKeysDir()} }

func (s *keySwitch) saveState() error { return fsutil.WriteJSON(s.Layout().KeyChangeFile(), s.state) }

func (s *keySwitch) isExchanged() bool { return pki.Fingerprint(s.Keys.CA.Cert) != s.state.Old }

// withStagedKeys returns a copy of the installation with the installer's keys in the staging layout.
func (s *keySwitch) withStagedKeys() (*installation.Installation, error) {
	set, err := keys.Load(s.staged())
	if err != nil {
		return nil, err
	}
	other := *s.Installation
	other.InitFoundationConfig(set)
	return &other, nil
}

// describe returns the change to the keys of next.
func (s *keySwitch) describe(next *installation.Installation) (reconcile.KeyChange, error) {
	config, err := next.ControllerConfig()
	if err != nil {
		return reconcile.KeyChange{}, err
	}
	identity, err := host.LoadIdentity(s.staged().Host())
	if err != nil {
		return reconcile.KeyChange{}, err
	}
	public := identity.Public(s.Node)
	return reconcile.KeyChange{Config: config, Node: api.NodeAddIn{Name: s.Node, Identity: public.Identity, SealingKey: public.Sealing}}, nil
}

// resume completes or discards an interrupted switch. The host must be running.
func (s *keySwitch) resume(ctx context.Context) error {
	err := files.ReadJSON(s.Layout().KeyChangeFile(), &s.state)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if s.state.Declared {
		return nil
	}
	committed, err := s.isCommitted(ctx)
	if err != nil {
		return err
	}
	if !committed {
		printStep(s.Out, "a replacement of the keys was interrupted before it changed anything; the old keys are in force")
		return s.discard()
	}
	printStep(s.Out, "resuming the replacement of the keys")
	return s.activate(ctx)
}

func (s *keySwitch) isCommitted(ctx context.Context) (bool, error) {
	if s.isExchanged() {
		return true, nil
	}
	next, err := s.withStagedKeys()
	if err != nil {
		return false, err
	}
	change, err := s.describe(next)
	if err != nil {
		return false, err
	}
	old, err := s.Servers.Databases()
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*controlplane.Timeout) // PostgreSQL may have to recover first
	defer cancel()
	return change.HasSwitched(ctx, old.Controller)
}

// discard removes the state first, because a state needs its keys.
func (s *keySwitch) discard() error {
	if err := os.RemoveAll(s.Layout().KeyChangeFile()); err != nil {
		return err
	}
	return os.RemoveAll(s.staged().Dir)
}

// commit stops the control plane, and replaces the keys in the database. If that fails, it restarts the control plane.
func (s *keySwitch) commit(ctx context.Context, backupKey newkeys.BackupKey) error {
	printStep(s.Out, "creating the new keys")
	if err := s.stage(); err != nil {
		return err
	}
	printStep(s.Out, "stopping the controller and the catalogue")
	failure := s.LocalNodeHost().StopModules(ctx, "controller", "catalogue")
	if failure == nil {
		printStep(s.Out, "replacing the keys in the database")
		failure = s.switchDatabase(ctx, backupKey)
	}
	if failure == nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	if err := s.LocalNodeHost().EnsureRunning(ctx); err != nil {
		return fmt.Errorf("%w; run the repair again: %w", failure, err)
	}
	committed, err := s.isCommitted(ctx) // only the response to the commit may have been lost
	if err != nil {
		return fmt.Errorf("%w; run the repair again: %w", failure, err)
	}
	if committed {
		return nil
	}
	return errors.Join(fmt.Errorf("the old keys stay in force: %w", failure), s.discard())
}

func (s *keySwitch) stage() error {
	if err := s.discard(); err != nil {
		return err
	}
	set, err := s.Keys.CreateReplacement(s.staged(), s.Mesh)
	if err != nil {
		return err
	}
	if s.Servers.Containers {
		err = set.IssueModuleCertificates(s.Node, s.Servers.ListenIPs())
	} else {
		_, _, err = set.EnsureCertificate(keys.RegistryServer, s.Servers.ListenIPs()...) // the running registry reads its file
	}
	if err != nil {
		return err
	}
	if _, err := host.LoadIdentity(s.staged().Host()); err != nil {
		return err
	}
	if _, err := catalogue.LoadKey(s.staged().NodePath(recovery.CatalogueKey)); err != nil {
		return err
	}
	s.state = keyChange{Old: pki.Fingerprint(s.Keys.CA.Cert)}
	return s.saveState()
}

func (s *keySwitch) switchDatabase(ctx context.Context, backupKey newkeys.BackupKey) error {
	next, err := s.withStagedKeys()
	if err != nil {
		return err
	}
	change, err := s.describe(next)
	if err != nil {
		return err
	}
	old, err := s.oldKeys()
	if err != nil {
		return err
	}
	return change.Switch(ctx, old, backupKey, func(tx pgx.Tx) error {
		if err := s.replaceCatalogueKey(ctx, tx); err != nil {
			return err
		}
		if err := reconcile.AdoptInstallerSigningKey(ctx, tx, next.Keys.InitBuilder.Public().(ed25519.PublicKey)); err != nil {
			return err
		}
		return next.Servers.SetDatabasePasswords(ctx, tx)
	})
}

func (s *keySwitch) oldKeys() (old reconcile.OldKeys, err error) {
	if old.Config, err = s.ControllerConfig(); err != nil {
		return old, err
	}
	databases, err := s.Servers.Databases()
	if err != nil {
		return old, err
	}
	old.Config.Database = databases.Superuser
	identity, err := host.LoadIdentity(s.Layout().Host())
	if err != nil {
		return reconcile.OldKeys{}, err
	}
	old.SealingKey = identity.Sealing
	return old, nil
}

func (s *keySwitch) replaceCatalogueKey(ctx context.Context, tx pgx.Tx) error {
	old, err := catalogue.LoadKey(s.Layout().NodePath(recovery.CatalogueKey))
	if err != nil {
		return err
	}
	next, err := catalogue.LoadKey(s.staged().NodePath(recovery.CatalogueKey))
	if err != nil {
		return err
	}
	return catalogue.ReplaceKey(ctx, tx, old, next)
}
