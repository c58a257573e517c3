package host

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// dataCommands handles the commands that rename or delete a module's data.
type dataCommands struct {
	*environment
	node        *nodeState
	releases    *lastGoodStore
	runners     *runner.Set
	statuses    *statusBoard
	volumeStore *volumeStore
}

func (dc *dataCommands) handleNameVolume(ctx context.Context, order command.Order) (any, error) {
	var in command.NameVolumeIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if strings.Contains(in.Module, "/") || strings.Trim(in.Module, ".") == "" {
		return nil, command.Refuse(command.Refused, "%q is not the name of a module", in.Module)
	}
	if dc.engine == nil {
		return nil, command.Refuse(command.NotRunning, "node %s has no container engine", dc.cfg.Node)
	}
	done, err := dc.runners.Lock(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	defer done()
	defer dc.statuses.refreshModule(ctx, in.Module, nil, false)
	if in.Existing != "" {
		return nil, dc.volumeStore.addVolumeName(ctx, in)
	}
	if dir := dc.volumeStore.directories().locate(in.Module, in.Name); dir != "" {
		_, err = files.MakeDirectory(dir, "", "")
		return nil, err
	}
	_, err = dc.volumeStore.ensureVolume(ctx, in.Module, in.Name)
	return nil, err
}

func (dc *dataCommands) handleRemoveVolume(ctx context.Context, order command.Order) (any, error) {
	var in command.RemoveVolumeIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	return nil, dc.removeVolume(ctx, in.Module, in.Name)
}

func (dc *dataCommands) removeVolume(ctx context.Context, module, name string) error {
	if dc.engine == nil {
		return command.Refuse(command.NotRunning, "node %s has no container engine", dc.cfg.Node)
	}
	done, err := dc.runners.Lock(ctx, module)
	if err != nil {
		return err
	}
	defer done()
	containers, err := dc.engine.ListWithUnsaved(ctx, dc.ownerLabels())
	if err != nil {
		return err
	}
	volumes, err := dc.volumeStore.listVolumes(ctx, containers)
	if err != nil {
		return err
	}
	for engineName, v := range volumes {
		if v.Module != module || !v.HasName(name) {
			continue
		}
		for _, c := range containers {
			if c.IsUnsaved() && slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Volume == engineName }) {
				return command.Refuse(command.Refused,
					"a stopped container with unsaved files uses volume %s; free space on %s, or delete them there with docker rm %s", name, dc.cfg.Node, c.Name)
			}
		}
		if v.InUse {
			return command.Refuse(command.Refused,
				"volume %s of module %s is in use on node %s; remove the mount or unassign the module, and push first", name, module, dc.cfg.Node)
		}
		err := dc.volumeStore.deleteVolume(ctx, engineName, v)
		dc.statuses.refreshModule(ctx, module, nil, false)
		return err
	}
	return command.Refuse(command.NotRunning, `module %s has no volume %s on node %s; run "mesh volume ls" to list volumes`, module, name, dc.cfg.Node)
}

func (dc *dataCommands) handleRemoveProject(ctx context.Context, order command.Order) (any, error) {
	var in command.ModuleIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if in.Module == "" || strings.ContainsAny(in.Module, "./") {
		return nil, command.Refuse(command.Refused, "%q is not the name of a module", in.Module)
	}
	done, err := dc.runners.Lock(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	defer done()
	resources := dc.releases.allResources()
	if d := dc.node.currentDeclaration(); d != nil {
		resources = slices.Concat(resources, d.Resources)
	}
	if slices.ContainsFunc(resources, func(r schema.Resource) bool { return schema.ModuleOf(r.ID) == in.Module }) {
		return nil, command.Refuse(command.Refused, "node %s still has module %s", dc.cfg.Node, in.Module)
	}
	for _, dir := range command.ProjectDirectories(in.Module) {
		if err := os.RemoveAll(dc.layout.Path(dir)); err != nil {
			return nil, err
		}
	}
	_ = os.Remove(dc.layout.Path("/var/lib/mesh/" + in.Module)) // unless something else is in it
	return struct{}{}, nil
}

// handleDropDatabase passes a [schema.DropRequest] to a provider and waits for its receipt.
func (dc *dataCommands) handleDropDatabase(ctx context.Context, order command.Order) (any, error) {
	var in command.DropDatabaseIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	dc.node.mu.Lock()
	d := dc.node.declaration
	dc.node.mu.Unlock()
	if d == nil || !schema.AcceptsSharedGrants(d.Resources, in.Grants) {
		return nil, fmt.Errorf("no provider on this node accepts shared grants in %s", in.Grants)
	}
	if strings.Contains(in.Database, "/") {
		return nil, fmt.Errorf("invalid database name %q", in.Database)
	}
	expires := time.Now().Add(dc.waits.LoginWindow)
	ctx, cancel := context.WithDeadline(ctx, expires)
	defer cancel()
	content, err := json.Marshal(schema.DropRequest{Owner: in.Owner, Database: in.Database, Expires: expires.Unix()})
	if err != nil {
		return nil, err
	}
	file := dc.layout.Path(path.Join(in.Grants, in.Database+".drop"))
	if err := files.Write(file, content, 0o444, files.KeepOwner); err != nil {
		return nil, err
	}
	defer os.Remove(file)
	return nil, awaitReceipt(ctx, file, content)
}
