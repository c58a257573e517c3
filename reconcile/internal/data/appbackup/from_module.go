package appbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// backupOwner returns the module whose backup a restore reads.
func backupOwner(in api.RestoreIn) string { return cmp.Or(in.FromModule, in.Module) }

// restoreModules returns the modules on which a restore needs its permission.
func restoreModules(in api.RestoreIn) []string {
	return slices.Compact([]string{in.Module, backupOwner(in)})
}

func validateFromModule(in api.RestoreIn) error {
	switch {
	case in.FromModule == "" && in.WithSecrets:
		return errors.New("--with-secrets needs --from-module; a module's own generated secrets return with its data")
	case in.FromModule == "":
		return nil
	case !moduleName.MatchString(in.FromModule):
		return fmt.Errorf("--from-module %.70q is not a module's name", in.FromModule)
	case in.FromModule == in.Module:
		return errors.New("--from-module names the module itself; omit it")
	case in.WithVersion:
		return errors.New("--from-module copies only data, so it cannot be combined with --with-version")
	case in.Provider != "":
		return errors.New("--from-module replaces the data where it is; use mesh move instead of --provider")
	}
	return nil
}

// planFromModule plans the restore of another module's backup. The notes name the parts that the module has no place for.
func (p *planner) planFromModule(ctx context.Context, in api.RestoreIn, backup api.DataBackup) (steps []step, notes []string, err error) {
	if len(p.Deployed[in.Module]) == 0 {
		return nil, nil, &api.Error{Code: api.CodeNotFound, Message: in.Module + " is not deployed", Remedy: "first run mesh deploy " + in.Module}
	}
	if in.To != "" && !slices.Contains(p.Assigned[in.Module], in.To) {
		return nil, nil, invalid("%s has no replica on %s; omit --to, and use mesh move afterwards", in.Module, in.To)
	}
	var parts []api.BackupPart
	for _, part := range backup.Parts {
		if in.Only != "" && in.Only != survey.DataKind(part) {
			continue
		}
		own, found := p.counterpart(in, part)
		if !found {
			notes = append(notes, fmt.Sprintf("%s is not copied, because %s has none of its own", part, in.Module))
			continue
		}
		parts = append(parts, own)
	}
	if len(parts) == 0 {
		return nil, nil, invalid("%s has no place for the data of backup %s, which contains %s", in.Module, backup.ID, api.DescribeParts(backup.Parts))
	}
	if steps, err = p.planRestore(ctx, in, api.DataBackup{ID: backup.ID, Parts: parts}, false); err != nil {
		return nil, nil, err
	}
	for i, s := range steps {
		if s.Action != command.RestoreStage.Name {
			continue
		}
		steps[i].FromModule = in.FromModule
		if !slices.ContainsFunc(backup.Parts, func(part api.BackupPart) bool { return part.Node == s.Node }) {
			notes = append(notes, fmt.Sprintf("%s receives the password of all backups of %s", s.Node, in.FromModule))
		}
		if err := cmp.Or(p.CheckNodes(s.Node), p.checkSourceUntouched(ctx, in, s)); err != nil {
			return nil, nil, err
		}
	}
	return steps, notes, nil
}

// counterpart returns a part of another module's backup under the name that the restored module has for it.
func (p *planner) counterpart(in api.RestoreIn, part api.BackupPart) (_ api.BackupPart, found bool) {
	if !survey.IsFile(part) {
		return part, len(p.WithProvision(p.Databases(in.Module), p.ProvisionOf(part.Provider, part.Node))) > 0
	}
	if _, _, kept := written.ParseVolumeName(part.Name); kept { // it needs no mount, and planRestore reports any obstacle
		return part, true
	}
	names := []string{part.Name}
	if part.Kind == api.PartPath { // as in /var/lib/mesh/shop/project/data
		segments := strings.Split(part.Name, "/")
		for i, segment := range segments {
			if segment == in.FromModule {
				names = append(names, strings.Join(slices.Concat(segments[:i], []string{in.Module}, segments[i+1:]), "/"))
			}
		}
	}
	for node, manifest := range p.Deployed[in.Module] {
		if part.Kind == api.PartVolume && p.CheckMounted(in.Module, node, part) == nil {
			return part, true
		}
		for _, part.Name = range names {
			if part.Kind == api.PartPath && slices.Contains(compose.LocalStorage(manifest).Paths, part.Name) {
				return part, true
			}
		}
	}
	return part, false
}

// checkSourceUntouched refuses a step that would replace data which the backup's own module uses too.
func (p *planner) checkSourceUntouched(ctx context.Context, in api.RestoreIn, s step) error {
	for _, part := range s.Parts {
		shared := !survey.IsFile(part) && p.Mesh.Shares[in.FromModule][p.ProvisionOf(part.Provider, s.Node)] == in.Module
		if part.Kind == api.PartPath && slices.Contains(compose.LocalStorage(p.Deployed[in.FromModule][s.Node]).Paths, part.Name) {
			theirs, theirErr := resolvePath(ctx, p.q, in.FromModule, s.Node, part.Name)
			ours, err := resolvePath(ctx, p.q, in.Module, s.Node, part.Name)
			if err := cmp.Or(theirErr, err); err != nil {
				return err
			}
			shared = ours == theirs
		}
		if shared {
			return invalid("%s also uses the %s on %s, so its data would be replaced too; leave that out with --only", in.FromModule, part, s.Node)
		}
	}
	return nil
}
