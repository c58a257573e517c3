package secrets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

func describeDatabase(d compose.Database) api.Database {
	return api.Database{Module: d.Module, Provision: d.Provision, Provider: d.Location(), Name: d.Name}
}

func listDatabases(ctx context.Context, c *extension.MethodContext, _ api.None) (api.DatabaseListOut, error) {
	rows, err := c.Tx.Query(ctx, `
SELECT module, provision, provider || '@' || node, name, ARRAY(
  SELECT consumer || '@' || l.node FROM mesh.logins l
  WHERE (l.provision, l.provider, l.provider_node, l.database) = (d.provision, d.provider, d.node, d.name) AND `+isCurrentSQL+` ORDER BY 1)
FROM mesh.databases d ORDER BY 1, 2, 3, 4`)
	if err != nil {
		return api.DatabaseListOut{}, fmt.Errorf("list databases: %w", err)
	}
	databases, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (d api.Database, err error) {
		err = row.Scan(&d.Module, &d.Provision, &d.Provider, &d.Name, &d.Users)
		return d, err
	})
	if err != nil {
		return api.DatabaseListOut{}, fmt.Errorf("list databases: %w", err)
	}
	if err := addDeclaredExtras(ctx, c.Tx, databases); err != nil {
		return api.DatabaseListOut{}, err
	}
	cluster, err := inventory.ReadCluster(ctx, c.Tx)
	if err != nil {
		return api.DatabaseListOut{}, err
	}
	superseded, err := moduledata.Superseded(ctx, c.Tx)
	return api.DatabaseListOut{Databases: databases, Superseded: superseded, Cluster: cluster}, err
}

func addDeclaredExtras(ctx context.Context, q inventory.Queryer, databases []api.Database) error {
	mesh, err := inventory.Mesh(ctx, q)
	if err != nil {
		return err
	}
	mesh = mesh.Indexed()
	for i, d := range databases {
		for _, user := range d.Users {
			module, node, _ := strings.Cut(user, "@")
			for _, required := range mesh.On(module, node).Document.Requires {
				if required.Name == d.Provision {
					d.Extras = append(d.Extras, required.ExtraDatabases()...)
				}
			}
		}
		slices.Sort(d.Extras)
		databases[i].Extras = slices.Compact(d.Extras)
	}
	return nil
}

// checkDatabases reports the modules that have several databases on one provider, the databases that modules have left, and a
// cluster that lacks members.
func checkDatabases(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	mesh, err := inventory.Mesh(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	groups := map[string][]compose.Database{}
	for _, databases := range mesh.Databases {
		for _, d := range databases {
			key := d.Module + " " + d.Provision + " " + d.Location()
			groups[key] = append(groups[key], d)
		}
	}
	cluster, err := inventory.ReadCluster(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	var findings []api.Finding
	if !slices.Contains(mesh.Stopped, dbcluster.Module) {
		findings = cluster.Findings()
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		d := groups[key][0]
		fix := "choose one for all replicas: mesh database use " + d.Module + " NAME"
		switch {
		case len(groups[key]) == 1:
			continue
		case mesh.SharedGrants(d.Provider, d.Node, d.Provision) != "":
		case d.Provider == "postgres":
			fix = "upgrade the provider with mesh deploy postgres, then " + fix
		default:
			continue // this provider is meant to have an account for each node
		}
		findings = append(findings, api.Finding{
			Check: "databases.several", Severity: extension.SeverityWarning, Message: compose.DescribeDatabases(groups[key]), Fix: fix,
		})
	}
	superseded, err := moduledata.Superseded(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, d := range superseded {
		if _, err := supersededDatabases(ctx, c.Store, d.Module); errors.As(err, new(*api.Error)) {
			continue // it may be the module's only good copy
		}
		_, node, _ := strings.Cut(d.Provider, "@")
		findings = append(findings, api.Finding{
			Check: "databases.superseded", Severity: extension.SeverityWarning,
			Message: fmt.Sprintf("the database %s of %s on %s was superseded at %s%s",
				d.Name, d.Module, d.Provider, d.Superseded.UTC().Format(time.RFC3339), d.LaterUse.Describe()),
			Fix: moduledata.AdviseDeletion(d.LaterUse, node, "mesh database drop "+d.Module+" --superseded"),
		})
	}
	return findings, nil
}
