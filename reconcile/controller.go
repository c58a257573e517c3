package reconcile

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/approvals"
	"github.com/mesh-control/mesh/reconcile/internal/access/audit"
	"github.com/mesh-control/mesh/reconcile/internal/access/auditsinks"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/registries"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/retention"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
	"github.com/mesh-control/mesh/reconcile/internal/events/history"
	"github.com/mesh-control/mesh/reconcile/internal/machines/baremetal"
	"github.com/mesh-control/mesh/reconcile/internal/machines/controlplane"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/machines/sandboxes"
	"github.com/mesh-control/mesh/reconcile/internal/machines/streams"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/network/endpoints"
	"github.com/mesh-control/mesh/reconcile/internal/network/exposure"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/observe/dashboard"
	"github.com/mesh-control/mesh/reconcile/internal/observe/drift"
	"github.com/mesh-control/mesh/reconcile/internal/observe/monitoring"
	"github.com/mesh-control/mesh/reconcile/internal/observe/status"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	"github.com/mesh-control/mesh/reconcile/internal/release/window"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/departure"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/environments"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/grantreview"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/keychange"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/operations"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/refplan"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
)

// Controller is one controller process.
type Controller struct {
	Host       *extension.Host
	config     Config
	id         string // unique among running controllers
	log        *slog.Logger
	pool       *store.Pool
	bus        *bus.Conn
	declaring  sync.WaitGroup // the declaration of the shared queues, which ends when bus is closed
	server     *http.Server
	monitoring *monitoring.Monitoring
	signIn     *signin.Service
	endpoints  *endpoints.Endpoints
	gateway    *routing.Gateway

	streams *streams.Streams
	backups appbackup.Config
}

// shutdownTimeout is how long in-flight calls may run once the controller is stopping.
const shutdownTimeout = 15 * time.Second

// New opens the database, retrying until ctx is done, and registers the extensions. The caller must call
// Close.
func New(ctx context.Context, config Config, log *slog.Logger) (*Controller, error) {
	pool, err := store.WaitOpen(ctx, config.Database)
	if err != nil {
		return nil, err
	}
	if config.Epoch, err = backup.Epoch(ctx, pool); err != nil {
		pool.Close()
		return nil, err
	}
	if err := keychange.CheckKey(ctx, pool, config.DeclarationKey); err != nil {
		pool.Close()
		return nil, err
	}
	c := &Controller{config: config, id: "controller-" + strings.ToLower(rand.Text()[:12]), log: log, pool: pool}
	broker := config.Broker
	broker.Log = log
	c.bus = bus.Dial(context.WithoutCancel(ctx), broker)
	if c.Host, err = c.registerExtensions(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Controller) registerExtensions() (*extension.Host, error) {
	config, secretStore := c.config, c.config.newSecretStore()
	inventoryExt := inventory.New(inventory.Config{
		Bus: c.bus, Admin: config.Admin, Account: config.brokerAccount(), Joining: config.joinInfo(), Log: c.log,
		Topics: map[string]inventory.Topic{command.Topic: dispatch.HandleResponse, command.JobTopic: jobs.HandleStatus},
	})
	capacityExt, err := capacity.New(capacity.Config{Placer: config.Placer, Weights: config.Scheduler.Weights, TopN: config.Scheduler.TopN})
	if err != nil {
		return nil, err
	}
	registriesExt := registries.New(registries.Config{Key: config.RegistryKey, Secrets: secretStore, Log: c.log})
	buildsExt := builds.New(builds.Config{
		Bus: c.bus, Admin: config.Admin, Secrets: secretStore, Client: c.id, Toolchains: config.toolchainVersions(),
		BrokerAddress: config.brokerAddress(), Fingerprint: strings.Join(config.Broker.Fingerprints, " "), BrokerCA: config.Broker.CA,
		VerifyProvenance: status.ResultVerifier{Registries: registriesExt.Clients}.Verify, RestoreNewest: registriesExt.RestoreNewest,
		// Resolve upstream image tags through the mesh's registry, so that imported images override external
		// ones.
		Upstreams: func(ctx context.Context, q inventory.Queryer) (builds.Upstreams, error) {
			return registriesExt.Client(ctx, q)
		},
		UpstreamInterval: config.UpstreamInterval, Deployed: delivery.DeployedManifest, WebhookURL: routing.WebhookURL, Log: c.log,
	})
	deliveryExt := delivery.New(delivery.Config{
		Bus: c.bus, Admin: config.Admin, Key: config.DeclarationKey, Epoch: config.Epoch, Log: c.log,
	})
	statusExt := status.Extension(status.Config{
		Mesh: config.Mesh, Version: config.Version, Builds: buildsExt, Delivery: deliveryExt, Registry: registriesExt.Client,
	})
	backupExt := backup.New(backup.Config{
		Mesh: config.Mesh, Version: config.Version, Epoch: config.Epoch, Key: config.DeclarationKey, Registry: registriesExt.Client,
	})
	points := appbackup.Points{Config: &c.backups}
	composer := desired.Composer{Secrets: secretStore}
	releasesExt, rolloutsExt := releases.Extensions(releases.Config{
		Delivery: deliveryExt, Composer: composer, Points: points, Soak: config.Soak,
	})
	c.signIn, c.gateway = signin.New(), routing.NewGateway()
	c.endpoints = endpoints.New(endpoints.Config{Address: config.Address, Broker: config.ownBroker(), Admin: config.Admin, ReaddressBuilder: buildsExt.Readdress})
	c.streams = streams.New(streams.Config{
		PlanCopy: appbackup.PlanCopy, Points: points,
		Mesh: config.Mesh, Address: config.Address, Fingerprint: pki.ChainFingerprint(config.Certificate), RecheckInterval: config.StreamRecheckInterval,
		Key: config.DeclarationKey, FindDatabase: appbackup.FindDatabase, Past: appbackup.Past{Config: &c.backups},
	})
	c.monitoring = newMonitoring(config, c.pool)
	c.backups = appbackup.Config{
		Mesh: config.Mesh, Address: config.Address, Fingerprint: pki.ChainFingerprint(config.Certificate),
		MeshImages: backupExt.WriteImages, Delivery: deliveryExt, ReaddressBuilder: buildsExt.Readdress,
		MeshBackup: backupExt.PrepareFor, Releases: releasesExt.Gives.Workflows, MoveReplica: capacityExt.MoveReplica,
		Placements: capacityExt.Placements, Registry: registriesExt.ModuleClient, Secrets: secretStore,
	}
	// Order matters: an extension may read data written by those before it. Keep this order in sync with
	// docs/development/plugins.md.
	builtIn := []extension.Extension{
		nodehealth.Extension(), inventoryExt.Extension(), capacityExt.Extension(), tenancy.ExtensionWith(operations.DescribeTenant), approvals.Extension(config.Approvals),
		secretStore.Extension(), buildsExt.Extension(), deliveryExt.Extension(), composer.Extension(), iam.ExtensionWith(departure.Revoker{}),
		registriesExt.Extension(), statusExt,
		certificatesExtension(config), c.endpoints.Extension(), inventory.NetworkExtension(), inventoryExt.PortsExtension(),
		retention.New(retention.Config{Registry: registriesExt.RetentionClient, Interval: config.RetentionInterval, Automatic: config.AutomaticRetention}).Extension(),
		dispatch.New(dispatch.Config{
			Bus: c.bus, Key: config.DeclarationKey, Epoch: config.Epoch, Releases: releases.Generations, Consoles: sandboxes.FindConsoles,
		}).Extension(),
		c.streams.Extension(), jobs.Extension(),
		routing.Extension(config.Mesh, c.gateway), releasesExt, history.Extension(history.Default), state.Extension(),
		refplan.Extension(buildsExt, composer), backupExt.Extension(),
		appbackup.Extension(c.backups),
		controlplane.Extension(controlplane.Config{
			Secrets: secretStore, Installation: backupExt.Installation, ReplaceInstallation: backupExt.ReplaceInstallation, SetEndpoints: c.endpoints.Set,
			IssueBuilder: buildsExt.IssueBuilder, IssueRegistry: registriesExt.IssueRegistry,
		}),
	}
	if sinks := config.auditSinks(); len(sinks) > 0 {
		builtIn = append(builtIn, auditsinks.Extension(sinks))
	}
	return extension.New(extension.Config{
		Store: c.pool, Log: c.log, ID: c.id, Mesh: config.Mesh, Version: config.Version, Roles: config.Roles,
		Extensions: slices.Concat(builtIn, []extension.Extension{
			events.New(events.Config{}), drift.New(0), rolloutsExt, environments.Extension(points), c.monitoring.Extension(),
			sandboxes.Extension(), baremetal.Extension(), config.loadedPlugins().Extension(),
			removal.Extension(), operations.Extension(points, buildsExt), exposure.Extension(), c.signIn.Extension(),
			departure.Extension(), grantreview.Extension(), window.Extension(func() []store.Migration { return c.Host.Migrations() }),
			keychange.Extension(keychange.Config{Delivery: deliveryExt, Composer: composer, ReissueBuilder: buildsExt.ReissueBuilder}),
			audit.New(config.DeclarationKey),
		}),
		Plugins: backup.RecordingFuncs(config.Plugins),
		Parts:   slices.Concat(config.Scheduler.pluginsAsExtensionParts(), config.Parts), Table: iamActionsByRoute(),
	})
}

// Start migrates and starts the extensions and their workers. It declares the shared queues in the background, so
// that the controller also starts while the broker is down. The extensions' consumers wait for that declaration.
func (c *Controller) Start(ctx context.Context) error {
	if err := c.config.loadedPlugins().CheckMayStart(ctx, c.pool); err != nil {
		return err
	}
	c.declaring.Go(func() { bus.DeclareShared(context.WithoutCancel(ctx), c.bus) })
	err := c.Host.Initialize(ctx)
	// Record the SQL of the applied plugin migrations, which backups need. Do so even if Initialize failed,
	// because it may have committed some migrations first. Those remain even if the controller is rolled
	// back.
	recordErr := backup.RecordPlugins(ctx, c.pool, c.config.Plugins)
	if err != nil {
		return err
	}
	if err := errors.Join(recordErr, c.config.loadedPlugins().RecordStart(ctx, c.pool)); err != nil {
		return errors.Join(err, c.Host.Stop(context.WithoutCancel(ctx)))
	}
	return nil
}

// Handler returns the HTTP handler of the operator API and the dashboard.
func (c *Controller) Handler() http.Handler {
	pages := dashboard.Config{
		Mesh: c.config.Mesh, Host: c.Host, SignIn: c.signIn, Streams: c.streams, Log: c.log,
		Fingerprint: pki.ChainFingerprint(c.config.Certificate), Addresses: c.endpoints.ClientAddresses,
	}
	operators := extension.Operators{Store: c.pool}
	callers := c.Host.RefuseOldCLIs(operators)
	methods := c.endpoints.Handler(c.withConsumerReadiness(c.Host.Handler(callers)))
	all := c.streams.Handler(c.Host, callers, c.monitoring.Handler(c.Host, operators, dashboard.New(pages, methods)))
	return c.gateway.Handler(c.Host, appbackup.Handler(c.backups, c.Host, all), map[string]http.Handler{
		api.ServiceDashboard: dashboard.New(pages, http.NotFoundHandler()), api.ServiceAPI: all,
		api.ServiceMetrics: c.monitoring.PublicHandler(c.Host, operators, methods),
	})
}

// Serve starts the controller and serves HTTPS on every configured address. When ctx is done, it waits for
// in-flight calls and stops.
func (c *Controller) Serve(ctx context.Context) error {
	tls, err := pki.ControllerConfig(c.config.Certificate, c.config.Key, c.endpoints.PublicHosts)
	if err != nil {
		return err
	}
	tls.GetConfigForClient = c.gateway.TLSConfig
	c.server = &http.Server{Handler: c.Handler(), TLSConfig: tls, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	c.server.HTTP2 = c.gateway.HTTP2Config()
	failed := make(chan error, len(c.config.Listen))
	var serving sync.WaitGroup
	for _, address := range slices.Compact(slices.Sorted(slices.Values(c.config.Listen))) { // the node's address may be the loopback one
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return errors.Join(fmt.Errorf("listen on %s: %w", address, err), c.server.Close())
		}
		c.log.Info("listening", "address", listener.Addr().String())
		serving.Go(func() {
			if err := c.server.ServeTLS(listener, "", ""); !errors.Is(err, http.ErrServerClosed) {
				failed <- err
			}
		})
	}
	serving.Go(func() { _ = c.server.ServeTLS(c.gateway.Listener(), "", "") }) // ends only with the server
	if err = c.Start(ctx); err == nil {
		select {
		case <-ctx.Done():
		case err = <-failed:
		}
	} else if ctx.Err() != nil {
		err = nil
	}
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	c.Host.Leave()
	err = errors.Join(err, c.server.Shutdown(shutdownCtx), c.Host.Stop(shutdownCtx))
	serving.Wait()
	return err
}

// Close closes the broker and database connections. Call it after Serve or Host.Stop.
func (c *Controller) Close() {
	c.bus.Close()
	c.declaring.Wait()
	c.pool.Close()
}

// withLoopback adds loopback to the addresses of a pinned management API on the controller's own node. An operator can
// then move that port to loopback without replacing the credential.
func withLoopback(admin bus.Admin, nodeAddress string) bus.Admin {
	u, err := url.Parse(admin.URL)
	if err == nil && u.Scheme == "https" && u.Port() != "" && len(admin.Fingerprints) > 0 && u.Hostname() == nodeAddress && admin.Addresses == "" {
		admin.Addresses = net.JoinHostPort("127.0.0.1", u.Port())
	}
	return admin
}
