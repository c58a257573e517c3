// Package controlplane is the extension that adds nodes to the control plane and removes them.
//
// Every member runs a controller, a catalogue, a builder and a registry. Their state is in an external database,
// broker, S3 bucket and git host, so members are interchangeable.
package controlplane

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

const (
	controllerModule = "controller"
	catalogueModule  = "catalogue"
	builderModule    = "builder"
	defaultPort      = "7443" // of the controller module
)

var modules = []string{controllerModule, catalogueModule, builderModule, inventory.RegistryModule}

// Config gives the extension access to the extensions that it coordinates.
type Config struct {
	Secrets             *secrets.Secrets
	Installation        func(context.Context, inventory.Queryer) (backup.Installation, error)
	ReplaceInstallation func(context.Context, pgx.Tx, backup.Installation) error
	IssueBuilder        func(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error
	IssueRegistry       func(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error
	SetEndpoints        func(context.Context, *extension.Context, pgx.Tx, api.EndpointsSetIn) (api.Endpoints, error)
}

// Extension returns the extension to register with the controller.
func Extension(config Config) extension.Extension {
	change := extension.Options{Validate: extension.Valid(validateNodes)}
	return extension.Extension{
		Name:     "control-plane",
		Requires: []string{"inventory", "secrets", "builds", "registries", "endpoints", "backup"},
		Catalog:  extension.Catalog{Actions: []string{api.ControlPlaneAdd.Action}},
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.ControlPlaneAdd, change, config.add),
				extension.Handle(api.ControlPlaneRemove, change, config.remove),
				extension.Handle(api.ControlPlaneConfigure, extension.Options{}, config.configure),
				extension.Handle(api.ControlPlaneList, extension.Options{},
					func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.ControlPlane, error) {
						return list(ctx, c.Tx)
					}),
			}
		},
	}
}

// maxNodes is the number of controller addresses that clients accept.
const maxNodes = 16

func validateNodes(in api.ControlPlaneIn) error {
	if len(in.Nodes) == 0 || len(in.Nodes) > maxNodes {
		return fmt.Errorf("nodes: expected 1 to %d names, got %d", maxNodes, len(in.Nodes))
	}
	for i, node := range in.Nodes {
		if slices.Contains(in.Nodes[:i], node) {
			return fmt.Errorf("nodes: %q is listed twice", node)
		}
	}
	return nil
}

func list(ctx context.Context, q inventory.Queryer) (api.ControlPlane, error) {
	out := api.ControlPlane{Members: []api.ControlPlaneMember{}}
	controllers, err := inventory.AssignmentsTo(ctx, q, controllerModule)
	if err != nil {
		return out, err
	}
	for _, controller := range controllers {
		node, err := readNode(ctx, q, controller.Node)
		if err != nil {
			return out, err
		}
		assigned, err := controlPlaneAssignments(ctx, q, node.Name)
		if err != nil {
			return out, err
		}
		member := api.ControlPlaneMember{Node: node.Name, Address: net.JoinHostPort(node.Address, cmp.Or(controller.Settings["port"], defaultPort))}
		for _, a := range assigned {
			member.Modules = append(member.Modules, a.Module)
		}
		out.Members = append(out.Members, member)
	}
	return out, nil
}

func controlPlaneAssignments(ctx context.Context, q inventory.Queryer, node string) ([]api.Assignment, error) {
	all, err := inventory.AssignmentsOf(ctx, q, node)
	return slices.DeleteFunc(all, func(a api.Assignment) bool { return !slices.Contains(modules, a.Module) }), err
}

// announce makes clients fail over between the given members.
func (config Config) announce(ctx context.Context, c *extension.MethodContext, members []api.ControlPlaneMember) error {
	var controllers, registries []string
	for _, member := range members {
		controllers = append(controllers, member.Address)
		if slices.Contains(member.Modules, inventory.RegistryModule) {
			registries = append(registries, member.Node)
		}
	}
	_, err := config.SetEndpoints(ctx, c.Context, c.Tx, api.EndpointsSetIn{Controllers: &controllers, Registries: &registries})
	return err
}
