package removal

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// DataKind decides how a piece of [Data] is deleted.
type DataKind string

// The kinds of [Data].
const (
	Volume             DataKind = "volume"
	ProjectPath        DataKind = "path" // within [command.ProjectDirectories]
	Database           DataKind = "database"
	SupersededDatabase DataKind = "superseded database"
)

// Data is a piece of a module's data that one command deletes.
type Data struct {
	Kind      DataKind `json:"kind"`
	Module    string   `json:"module"`
	Name      string   `json:"name"`
	Node      string   `json:"node"`
	Provider  string   `json:"provider,omitempty"`  // of a database
	Provision string   `json:"provision,omitempty"` // of a database
}

func (d Data) database() compose.Database {
	return compose.Database{Module: d.Module, Provision: d.Provision, Provider: d.Provider, Node: d.Node, Name: d.Name}
}

// String describes the data for display.
func (d Data) String() string {
	switch d.Kind {
	case Database:
		return "the " + d.database().Describe()
	case SupersededDatabase:
		return "the superseded database " + d.Name + " on " + d.database().Location()
	}
	return "the " + string(d.Kind) + " " + d.Name + " on " + d.Node
}

// DeleteCommand returns the command that deletes the data, without its sender and deadline. It returns nil if Mesh will never
// be able to, as after the node has left the mesh.
func (d Data) DeleteCommand(ctx context.Context, q extension.Queryer, mesh compose.Mesh) (*extension.Command, error) {
	nodeExists := slices.ContainsFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == d.Node })
	switch {
	case d.Kind == Database || d.Kind == SupersededDatabase:
		drop, err := secrets.DropCommand(ctx, q, mesh, d.database())
		if err != nil {
			return nil, err
		}
		if drop == nil && nodeExists && d.Kind == Database {
			return nil, &api.Error{
				Code: api.CodeUnsupported, Message: "the provider cannot delete " + d.String(),
				Remedy: "upgrade it with mesh deploy " + d.Provider + ", and repeat the command",
			}
		}
		return drop, nil
	case !nodeExists:
		return nil, nil
	case d.Kind == Volume:
		return &extension.Command{Node: d.Node, Kind: command.RemoveVolume.Name, Payload: command.RemoveVolumeIn{Module: d.Module, Name: d.Name}}, nil
	}
	return &extension.Command{Node: d.Node, Kind: command.RemoveProject.Name, Payload: command.ModuleIn{Module: d.Module}}, nil
}

// SendWithin is short, because a command that has been sent may still run after its operation was cancelled.
const SendWithin = time.Minute

// Send enqueues the result of [Data.DeleteCommand] with its deadline, announces it, and returns the command's ID.
func (d Data) Send(ctx context.Context, c *extension.Context, tx pgx.Tx, order extension.Command) (string, error) {
	order.NotAfter = c.Clock.Now().Add(SendWithin)
	id, err := c.Commands.Enqueue(ctx, tx, order)
	if err != nil {
		return "", err
	}
	return id, d.Announce(ctx, c, tx, order.By)
}

// Announce publishes the event for a deletion that has been sent. Only volumes have one.
func (d Data) Announce(ctx context.Context, c *extension.Context, tx pgx.Tx, by string) error {
	if d.Kind != Volume {
		return nil
	}
	return c.Events.Publish(ctx, tx, extension.Event{
		Type: "volume.remove", Subject: extension.Resource{Type: "module", ID: d.Module}, Data: map[string]any{"by": by, "node": d.Node, "volume": d.Name},
	})
}

// Forget deletes the controller's record of the data. Only databases have one.
func (d Data) Forget(ctx context.Context, tx pgx.Tx) error {
	switch d.Kind {
	case Database:
		return inventory.ForgetDatabase(ctx, tx, d.database())
	case SupersededDatabase:
		return moduledata.ForgetSuperseded(ctx, tx, api.Database{Module: d.Module, Provision: d.Provision, Provider: d.database().Location(), Name: d.Name})
	}
	return nil
}
