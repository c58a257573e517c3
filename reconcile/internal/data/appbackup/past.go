package appbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// Past plans the streams that read a backup or restore point. They are no runs and hold no module, so they delay nothing.
type Past struct {
	// Config is the extension's. It is a pointer for the same reason as that of [Points].
	Config *Config
}

// GrantDatabase returns the grant for a stream to a saved database, and the node that can serve it. A backup is read where the
// database is now, and a point where it was written, so no node sees data that it has not had.
func (past Past) GrantDatabase(ctx context.Context, tx pgx.Tx, in api.TunnelDatabaseIn, operation string) (none command.TunnelGrant, _ string, _ error) {
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return none, "", err
	}
	needed, err := p.needDump(in.DatabaseRef)
	if err != nil {
		return none, "", err
	}
	state, grant, err := past.grantState(ctx, tx, in.Module, needed, in.Backup)
	if err != nil {
		return none, "", err
	}
	dump, _ := needed.find(state)
	place := dump.Node
	switch {
	case state.point == nil:
		dump.Provider = needed.present.Provider
		place = needed.present.Node
	case place == dbcluster.AllMembers:
		place = state.point.Member
	}
	node, err := p.importingHost(place)
	if err != nil {
		return none, "", explainPointNode(state, in.Module, err)
	}
	grant.Database = &command.DatabaseGrant{
		Operation: operation, Module: in.Module, Provision: needed.provision, Part: command.BackupPart{BackupPart: dump}, Extra: in.Extra,
	}
	if operation == command.DatabaseConnect {
		if err := addScratchServer(ctx, tx, grant.Database, node); err != nil {
			return none, "", err
		}
	}
	return command.TunnelGrant{Resource: in.Module + "/" + needed.provision, Past: grant}, node.Name, nil
}

// addScratchServer completes a grant with the provider that loads its dump.
func addScratchServer(ctx context.Context, tx pgx.Tx, grant *command.DatabaseGrant, node compose.Node) error {
	provider := grant.Part.Provider
	manifest, _, err := deployedVersion(ctx, tx, provider, node.Name)
	if err != nil {
		return err
	}
	var provision string
	provision, grant.Part.Tool = survey.DumpedProvision(manifest)
	canOpen := slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool { return r.Env[databasetool.OpenVariable] != "" })
	export := fmt.Sprintf("write the dump to a file with mesh database export %s FILE --provision %s --at", grant.Module, grant.Provision)
	switch {
	case provision == "":
		return &api.Error{Code: api.CodeBlocked, Message: provider + " is not deployed on " + node.Name + ", where the dump would be loaded", Remedy: export}
	case grant.Part.Tool == "" || canOpen:
	case provision == dbdump.MySQL:
		return &api.Error{
			Code: api.CodeUnsupported, Message: "this version of " + provider + " cannot open a backup",
			Remedy: "upgrade it with mesh deploy " + provider + ", or " + export,
		}
	default:
		return &api.Error{Code: api.CodeUnsupported, Message: provider + " cannot open a backup", Remedy: export}
	}
	for _, provided := range manifest.Provides {
		if provided.Name == provision {
			grant.Host = cmp.Or(provided.Host, node.Address)
			grant.Port = uint16(provided.Port)
		}
	}
	return nil
}

// GrantFiles is like GrantDatabase, for a file or directory.
func (past Past) GrantFiles(ctx context.Context, tx pgx.Tx, in api.TunnelCopyIn) (none command.TunnelGrant, _ string, _ error) {
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return none, "", err
	}
	needed, err := p.needFiles(in)
	if err != nil {
		return none, "", err
	}
	state, grant, err := past.grantState(ctx, tx, in.Module, needed, in.Backup)
	if err != nil {
		return none, "", err
	}
	grant.Files = needed.find(state)
	top := &grant.Files[0].Part
	node := needed.node
	if state.point != nil {
		node = top.Node
	}
	if err := p.CheckNodes(node); err != nil {
		return none, "", explainPointNode(state, in.Module, err)
	}
	if top.Kind == api.PartPath && node == needed.node { // the host may put its scratch space beside it
		top.Path, err = resolvePath(ctx, tx, in.Module, node, top.Name)
	}
	return command.TunnelGrant{Resource: needed.resource, Past: grant}, node, err
}

// explainPointNode adds to the refusal of a node that only this node has the state.
func explainPointNode(state savedState, module string, err error) error {
	refusal, refused := errors.AsType[*api.Error](err)
	if state.point == nil || !refused {
		return err
	}
	return &api.Error{
		Code: refusal.Code, Message: fmt.Sprintf("cannot read %s: %s", state, describeRefusal(refusal)),
		Remedy: "or pass the ID of a backup from mesh backup ls " + module + " to --at",
	}
}

// grantState returns a state, and a grant with the access to it.
func (past Past) grantState(ctx context.Context, tx pgx.Tx, module string, needed neededData, id string) (savedState, *command.PastGrant, error) {
	states, err := readSavedStates(ctx, tx, module)
	if err != nil {
		return savedState{}, nil, err
	}
	state, err := chooseByID(module, states, needed, id)
	if err != nil {
		return state, nil, err
	}
	grant := &command.PastGrant{Module: module, Backup: state.ID}
	if state.point != nil {
		grant.Point = state.point.directory()
		return state, grant, nil
	}
	target, err := past.targetOf(ctx, tx, module, state.ID)
	grant.Access = command.BackupAccess{Target: target.Target, Password: backupstore.Password(target.Secret, module)}
	return state, grant, err
}

// targetOf returns the target from which a restore would download a backup.
func (past Past) targetOf(ctx context.Context, tx pgx.Tx, module, backup string) (none api.BackupTargetIn, _ error) {
	if _, err := readSettings(ctx, tx); err != nil {
		return none, err
	}
	encoded, err := past.Config.Secrets.ResolveIn(ctx, tx, unscoped(currentTarget))
	if err != nil {
		return none, err
	}
	reader := runner{service: &service{*past.Config}, run: &run{Module: module, Backup: backup}}
	if err := json.Unmarshal(encoded, &reader.target); err != nil {
		return none, fmt.Errorf("read the backup target: %w", err)
	}
	return reader.targetOf(ctx, tx, step{Action: command.RestoreStage.Name})
}
