package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
)

func (r *restorer) isolation() netfilter.Isolation {
	return netfilter.Isolation(r.Layout().Host().State)
}

// checkSameMode refuses to resume a rehearsal as a recovery, and the reverse.
func (s restoreState) checkSameMode(dir string, rehearse bool) error {
	switch {
	case s.Backup == "" || s.Rehearsal == rehearse:
		return nil
	case s.Rehearsal:
		return fmt.Errorf("%s has a rehearsal: pass --rehearse to resume it, or first run mesh-genesis uninstall. Nothing was changed", dir)
	}
	return fmt.Errorf("%s has a recovery that is no rehearsal: omit --rehearse to resume it, or use another server. Nothing was changed", dir)
}

// checkRehearsable refuses a backup that a rehearsal could not keep apart from production.
func checkRehearsable(backup backupfile.Summary, hasImages bool, services external.Services) error {
	if !backup.KnowsRehearsals {
		return errors.New("the backup's release does not know --rehearse: upgrade the mesh, and run mesh backup run _mesh. Nothing was changed")
	}
	if !hasImages {
		return errors.New("the target lacks the images that a rehearsal needs: run mesh backup run _mesh. Nothing was changed")
	}
	if flags := services.Added(external.Services{}); len(flags) > 0 {
		return fmt.Errorf("the mesh uses external servers (%s), which a rehearsal must not reach: recover it in a separate network instead, "+
			"from a copy of the target. Nothing was changed", strings.Join(flags, ", "))
	}
	return nil
}

// confirmRehearsal precedes the controller's first access to the target. One that was built from an earlier --source would take that.
func confirmRehearsal(ctx context.Context, client api.Caller) error {
	status, err := api.SystemStatus.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	if !status.Rehearsal {
		return errors.New("the controller does not know that it is a rehearsal: run mesh-genesis uninstall, and use this release's source")
	}
	return nil
}
