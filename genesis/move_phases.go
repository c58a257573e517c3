package genesis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const alreadyExternal = "skipped: already external"

func (m *mover) publishSource(ctx context.Context) (string, error) {
	if m.old.External.HasSource() {
		return alreadyExternal, nil
	}
	commit, err := source.Publish(ctx, m.Layout(), m.Services.Source)
	return fmt.Sprintf("commit %.12s in %s", commit, m.SourceURL()), err
}

// moveRegistry runs the registry module on S3 on this node, and makes it the mesh's registry.
func (m *mover) moveRegistry(ctx context.Context) (string, error) {
	if m.old.External.HasS3() {
		return alreadyExternal, nil
	}
	active, client, err := m.ActiveRegistry(ctx)
	if err != nil {
		return "", err
	}
	client.Close()
	if err := m.old.GiveRegistryBucket(ctx, m.Services.S3); err != nil {
		return "", err
	}
	if active == m.Node {
		err = m.convertRegistry(ctx)
	} else {
		err = controlplane.ReplaceRegistry(ctx, m.client, m.Node, m.Out)
	}
	return "the registry stores its content in " + external.Address(m.Services.S3), err
}

// convertRegistry changes the storage of the registry module that is in use. The second copy picks up content
// that was published during the first.
func (m *mover) convertRegistry(ctx context.Context) error {
	if err := m.Servers.CopyRegistryToS3(ctx); err != nil {
		return err
	}
	if err := controlplane.RunRegistryOnS3(ctx, m.client, m.Node); err != nil {
		return err
	}
	return m.Servers.CopyRegistryToS3(ctx)
}

func (m *mover) newBroker() schema.Broker {
	return schema.Broker{Addresses: strings.Join(external.Hosts(m.Services.Broker), " "), CA: m.Services.Broker.CA}
}

// announceBroker tells every machine about the new broker while the old one can still reach it. Machines move
// when the old one stops.
func (m *mover) announceBroker(ctx context.Context) (string, error) {
	if m.old.External.HasBroker() {
		return alreadyExternal, controlplane.PushBehind(ctx, m.client)
	}
	old, err := m.old.BrokerCredential(bus.ControllerName, "")
	if err != nil {
		return "", err
	}
	both := m.newBroker()
	both.Addresses, both.Fingerprint = m.old.BrokerAddress()+" "+both.Addresses, old.Fingerprint
	if err := controlplane.SetBroker(ctx, m.client, both); err != nil {
		return "", err
	}
	return "every node knows " + external.Address(m.Services.Broker), nil
}

func (m *mover) copyDatabase(ctx context.Context) (note string, err error) {
	note = alreadyExternal
	if !m.old.External.HasDatabase() {
		m.state.Copying = true
		if err := m.saveState(); err != nil {
			return "", err
		}
		databases, err := m.Servers.Databases()
		if err == nil {
			err = m.old.CopyDatabase(ctx, databases)
		}
		if err != nil {
			unlockCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			return "", errors.Join(err, m.old.UnlockDatabase(unlockCtx))
		}
		note = "copied to " + external.Address(m.Services.Database)
	}
	m.state.Copied = true
	return note, m.saveState()
}

// switchServers restarts this node's controller and catalogue on the new servers, and stops the old servers.
func (m *mover) switchServers(ctx context.Context) (string, error) {
	if m.state.Switched {
		return "skipped: already done", nil
	}
	config, err := m.ControllerConfig()
	if err != nil {
		return "", err
	}
	given, err := m.ControlPlaneSecrets(config)
	if err != nil {
		return "", err
	}
	if err := errors.Join(m.Servers.CreateBrokerAccounts(ctx), m.rewriteSourceURL(ctx, config.Database)); err != nil {
		return "", err
	}
	next, err := reconcile.Relocate(ctx, reconcile.RelocateInput{
		Config: config, Node: m.Node, Given: given, Settings: map[string]map[string]string{"controller": {"broker-address": ""}},
	})
	if err == nil {
		err = servers.BlockedError(next.Blocked)
	}
	if err == nil {
		err = m.LocalNodeHost().Apply(ctx, "moved.json", next.Declaration)
	}
	if err != nil {
		return "", err
	}
	m.state.Switched = true
	return "the controller and the catalogue use the external servers", m.saveState()
}

func (m *mover) rewriteSourceURL(ctx context.Context, database string) error {
	pool, err := store.WaitOpen(ctx, database)
	if err != nil {
		return err
	}
	defer pool.Close()
	return pool.Tx(ctx, func(tx pgx.Tx) error {
		return catalogue.RewriteRepositoryURLs(ctx, tx, m.LocalSourceURL(), m.SourceURL())
	})
}

// finish records the new servers in the installation, and makes the nodes forget the old broker.
func (m *mover) finish(ctx context.Context) (string, error) {
	if err := m.Keys.ReplaceProcessCertificates(m.Node, m.Servers.ListenIPs()); err != nil {
		return "", err
	}
	if err := errors.Join(fsutil.WriteFile(m.Layout().FoundationFile(), []byte(m.Foundation), 0o600), m.saveExternal()); err != nil {
		return "", err
	}
	if _, err := m.startHost(ctx); err != nil { // rewrites its configuration
		return "", err
	}
	if _, err := m.handOverToController(ctx); err != nil {
		return "", err
	}
	if _, err := api.RepositoryAdd.Do(ctx, m.client, *m.sourceRepository()); err != nil { // stops watching the local directory
		return "", err
	}
	if _, err := m.waitForCatalogueToReadSource(ctx); err != nil {
		return "", err
	}
	if err := controlplane.SetBroker(ctx, m.client, m.newBroker()); err != nil {
		return "", err
	}
	return "every node uses the external servers", errors.Join(m.printRemainingDependencies(ctx), m.removeState())
}

// printRemainingDependencies lists the repositories that only this machine serves.
func (m *mover) printRemainingDependencies(ctx context.Context) error {
	list, err := api.RepositoryList.Do(ctx, m.client, api.None{})
	if err != nil {
		return err
	}
	for _, repository := range list.Repositories {
		if strings.HasPrefix(repository.URL, m.GitServerURL()+"/") {
			fmt.Fprintf(m.Out, "        warning: only this machine serves %s: push it to your git host, then run mesh repo rm and mesh repo add\n", repository.URL)
		}
	}
	return nil
}
