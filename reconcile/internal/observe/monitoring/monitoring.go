// Package monitoring serves the resource use of nodes and workloads, and the fleet's Prometheus metrics and targets.
//
// Hosts put their use in their regular reports, and this package reads it from the stored reports. A report therefore
// causes no additional write.
//
// # The history of modules
//
// Once a minute, one controller sums all reports by module, and adds the sums to three ring buffers per module with one
// statement. A module has at most 240 points, which take less than 100 KiB, however many nodes and requests it has.
//
//   - A report holds the ingress's requests for each of the last three minutes. With cumulative counters, the controller
//     would have to store a baseline per node and module, and detect restarts. The price is that an outage of the control
//     plane leaves a gap.
//   - A node's minutes are shifted by its clock's skew, in whole minutes. The controller stores each node's last counted
//     minute, so that none counts twice. One that arrives late is added to a later point.
//   - A node can report only on its assigned modules, unless it is assigned the ingress, which counts requests to any module.
//   - The history is deleted with the module's manifest, and is not in the mesh's backups.
package monitoring

import (
	"context"
	"crypto/x509"
	"embed"
	"encoding/pem"
	"time"

	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// Config supplies the certificates and tokens of the control plane.
type Config struct {
	// Chain returns the controller's certificate chain, which ends with the CA's.
	Chain func() ([]*x509.Certificate, error)
	// ServerExpiries returns, by name, when the certificate of each reachable server expires.
	ServerExpiries func(context.Context) (map[string]time.Time, error)
	// MetricsAuth makes the controller's own /metrics require a token too.
	MetricsAuth bool
	// CurrentIssuer returns the source of a derived secret, such as the token for an ingress's metrics.
	CurrentIssuer func(ctx context.Context, q extension.Queryer, name string) (*issuer.Issuer, error)
}

// Monitoring is the extension's state in one controller.
type Monitoring struct {
	config   Config
	ext      *extension.Context
	expiries expiryCache
}

// New creates the extension. It does no I/O until it is started.
func New(config Config) *Monitoring { return &Monitoring{config: config} }

// Extension returns the extension for the controller to register.
func (m *Monitoring) Extension() extension.Extension {
	return extension.Extension{
		Name:       "monitoring",
		Requires:   []string{"inventory"},
		Migrations: extension.Migrations(migrations, "monitoring"),
		Catalog:    extension.Catalog{Actions: []string{api.UsageNodes.Action, api.MonitoringCA.Action}},
		API:        m.apiMethods,
		Reconcilers: []extension.Reconciler{{
			Name: "usage.history", ShardBy: extension.ShardNone, Run: recordHistory,
			Periodic: []extension.Periodic{{Key: "all", Every: recordInterval}},
		}, {
			Name: "usage.modules", ShardBy: extension.ShardNone, Run: recordModuleHistory,
			Periodic: []extension.Periodic{{Key: "all", Every: recordInterval}},
		}},
		StatusHandlers: []extension.StatusHandler{publishDiskPressure},
		Prune:          pruneModuleHistory,
		TenantDeleted:  deleteTenantHistory,
	}
}

func (m *Monitoring) apiMethods(c *extension.Context) []extension.Method {
	m.ext = c
	return []extension.Method{
		extension.Handle(api.UsageNodes, extension.Options{
			Filtered:  true,
			Resources: extension.OnEach("node", func(in api.NodeUsageIn) []string { return in.Nodes }),
		}, listNodeUsage),
		extension.Handle(api.UsageWorkloads, extension.Options{
			Filtered: true,
			Resources: extension.OnAll(func(in api.WorkloadUsageIn) []extension.Resource {
				if in.Module != "" {
					return []extension.Resource{{Type: "module", ID: in.Module}}
				}
				return []extension.Resource{{Type: "node", ID: in.Node}}
			}, "module", "node"),
		}, listWorkloadUsage),
		extension.Handle(api.UsageHistory, extension.Options{
			Resources: extension.On("node", func(in api.UsageHistoryIn) string { return in.Node }),
		}, showHistory),
		extension.Handle(api.UsageModule, extension.Options{
			Resources: extension.On("module", func(in api.ModuleUsageIn) string { return in.Module }),
		}, showModuleHistory),
		extension.Handle(api.MonitoringCA, extension.Options{}, m.showCA),
	}
}

func (m *Monitoring) showCA(context.Context, *extension.MethodContext, api.None) (api.CertificateCAOut, error) {
	chain, err := m.config.Chain()
	if err != nil {
		return api.CertificateCAOut{}, err
	}
	return api.CertificateCAOut{PEM: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[len(chain)-1].Raw}))}, nil
}
