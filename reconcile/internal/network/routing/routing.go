package routing

import (
	"context"
	"embed"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Kinds of work queue item. The key of workOrder is a host or wildcard name, and the others have the single key syncKey.
const (
	workSync        = "ingress.sync"
	workOrder       = "ingress.order"
	workRenewalInfo = "ingress.renewal-info"
	syncKey         = "all"
)

// Extension returns the extension to register with the controller of the named mesh.
func Extension(mesh string, gateway *Gateway) extension.Extension {
	syncer := &syncer{mesh: mesh}
	return extension.Extension{
		Name:           "ingress",
		Requires:       []string{"inventory", "secrets", "commands"},
		Migrations:     extension.Migrations(migrationFiles, "ingress"),
		CommandKinds:   []command.Kind{command.IngressTable},
		StatusHandlers: []extension.StatusHandler{recordReport},
		Reconcilers: []extension.Reconciler{
			{Name: workSync, ShardBy: extension.ShardNone, Run: syncer.run, Periodic: []extension.Periodic{{Key: syncKey, Every: 30 * time.Second}}},
			{Name: workOrder, ShardBy: extension.ShardNone, Run: orderCertificate, SkipInRehearsal: true},
			{Name: workRenewalInfo, ShardBy: extension.ShardNone, Run: checkRenewalInfo, SkipInRehearsal: true},
		},
		API: func(c *extension.Context) []extension.Method {
			gateway.ext = c
			return apiMethods(mesh)
		},
		Catalog: extension.Catalog{Actions: []string{
			api.RouteList.Action, api.RouteShare.Action, api.RouteProtect.Action, api.CertificateList.Action, api.CertificatePut.Action,
		}},
		SelfCheck:    selfCheck,
		Prune:        prune,
		AfterRestore: forgetSentTables,
	}
}

// selectedModule returns the module whose routes are selected, or "" for previews, which are other modules.
func selectedModule(in api.RouteSelector) string {
	if in.Previews {
		return ""
	}
	return in.Target
}

func apiMethods(mesh string) []extension.Method {
	type mc = extension.MethodContext
	return []extension.Method{
		extension.Handle(api.RouteList, extension.Options{Filtered: true}, listRoutes),
		extension.Handle(api.RouteShare, extension.Options{}, func(ctx context.Context, c *mc, in api.SharedHost) (api.None, error) {
			return api.None{}, inventory.ShareHost(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.RouteProtect, extension.Options{Resources: extension.OnAll(protectedModules, "module")}, protectRoutes),
		extension.Handle(api.RouteRemoveConditions, extension.Options{
			Resources: extension.On("module", func(in api.RouteConditionsRef) string { return selectedModule(in.RouteSelector) }),
		}, removeConditions),
		extension.Handle(api.RouteUnprotect, extension.Options{Resources: extension.On("module", selectedModule)}, unprotectRoutes),
		extension.Handle(api.RouteExpose, extension.Options{}, exposeService),
		extension.Handle(api.RouteUnexpose, extension.Options{}, unexposeService),
		extension.Handle(api.RouteExposure, extension.Options{LongPoll: true}, showExposure),
		extension.Handle(api.CertificateList, extension.Options{}, listCertificates),
		// The CA is created on first use, so this query needs a transaction of its own. Its certificate is public.
		extension.Handle(api.CertificateCA, extension.Options{LongPoll: true, Filtered: true},
			func(ctx context.Context, c *mc, _ api.None) (api.CertificateCAOut, error) {
				ca, err := ensureCA(ctx, c.Context, mesh, routeCA)
				return api.CertificateCAOut{PEM: ca.chain}, err
			}),
		extension.Handle(api.CertificatePut, extension.Options{}, supplyCertificate),
		extension.Handle(api.CertificateRemove, extension.Options{}, removeCertificate),
		extension.Handle(api.CertificateRenew, extension.Options{}, renewCertificate),
		extension.Handle(api.CertificateACME, extension.Options{}, configureACME),
		extension.Handle(api.CertificateDNS, extension.Options{}, configureDNS),
	}
}

// Settings returns the operators' decisions about routes and certificates.
func Settings(ctx context.Context, q extension.Queryer) (api.IngressSettings, error) {
	account, err := readAccount(ctx, q)
	if err != nil {
		return api.IngressSettings{}, err
	}
	shared, err := inventory.SharedHosts(ctx, q)
	return api.IngressSettings{ACME: account.settings, SharedHosts: shared}, err
}

func enqueueSync(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	return c.Work.Enqueue(ctx, tx, workSync, syncKey, time.Time{})
}
