package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// How long a backup may pause a module. The node applies no declaration meanwhile.
const (
	defaultPauseSeconds = 10
	maxPauseSeconds     = 300
)

func (s settings) pauseSeconds(module string) int {
	if seconds, set := s.Policy.PauseSeconds[module]; set {
		return seconds
	}
	return defaultPauseSeconds
}

// allowPause lets a save pause the module. For an older host, it removes the fields that the host would refuse.
func (r runner) allowPause(ctx context.Context, tx pgx.Tx, s step, in *command.BackupIn) error {
	supported, err := hasCapability(ctx, tx, s.host(), command.CapabilityRestorePoints)
	if !supported {
		for i := range in.Parts {
			in.Parts[i].Live, in.Parts[i].Roles = "", nil
		}
		return err
	}
	if s.Action != command.BackupSave.Name || s.Precopy {
		return nil
	}
	current, err := readOptionalSettings(ctx, tx)
	in.PauseSeconds = current.pauseSeconds(r.Module)
	return err
}

// checkConsistent reports a backup whose files are not from one instant, unless the operator has turned the pause off.
func (p *planner) checkConsistent(module string, newest api.DataBackup) []api.Finding {
	i := slices.IndexFunc(newest.Parts, func(part api.BackupPart) bool { return part.Live != "" })
	if i < 0 || p.settings.pauseSeconds(module) == 0 || p.settings.excludes(module) || len(p.deployed[module]) == 0 {
		return nil
	}
	var fix string
	switch part := newest.Parts[i]; part.Live {
	case api.LivePauseExpired:
		fix = fmt.Sprintf("mesh backup schedule --pause %s=%ds; ", module, min(3*p.settings.pauseSeconds(module), maxPauseSeconds))
	case api.LiveNoSpace:
		fix = "free space on " + part.Node + "; "
	case api.LiveOtherWriter:
		fix = "stop that process; "
	case api.LiveCopyFailed:
		fix = "read the log of mesh-host on " + part.Node + "; "
	}
	return []api.Finding{{
		Check: "backup.inconsistent", Severity: extension.SeverityWarning, Message: module + ": " + newest.Inconsistency(), Fix: fix + "mesh backup run " + module,
	}}
}

// checkMounted refuses to restore a volume that the module would not see. It may also hold the only copy of later writes.
func (p *planner) checkMounted(module, node string, part api.BackupPart) error {
	manifest := p.manifestOn(module, node)
	if part.Kind != api.PartVolume || manifest.Module == "" || p.restoresVersion { // resolvePath checks a path
		return nil
	}
	if imageVolumeName(manifest, schema.Volume{Name: part.Name}) != "" { // the node may not have reported such a volume yet
		return p.checkCanKeep(module, node, part)
	}
	for _, mounted := range p.files(module, node, manifest) {
		renamed := func(v api.Volume) bool { return v.Node == node && v.HasName(mounted.Name) && v.HasName(part.Name) }
		if mounted.Name == part.Name || slices.ContainsFunc(p.volumes[module], renamed) {
			return nil
		}
	}
	return &api.Error{
		Code: api.CodeBlocked, Message: fmt.Sprintf("the version of %s on %s stores no data in the backup's %s", module, node, part),
		Remedy: "return to the backup's version with --with-version or mesh rollback " + module + ", or choose another backup",
	}
}
