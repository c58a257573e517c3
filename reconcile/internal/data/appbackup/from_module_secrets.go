package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/schema"
)

// planCopiedSecrets handles the generated secrets of another module's backup, which may encrypt its data and which nobody can type in.
// A renamed module needs them, whereas a staging copy must not get production's by default.
func (s *service) planCopiedSecrets(ctx context.Context, tx pgx.Tx, p *planner, r *run) error {
	in := r.Request
	r.Version = versionChange{}
	record, err := s.readVersion(ctx, tx, in.FromModule, in.Source.ID)
	switch {
	case err != nil:
		return err
	case record == nil && in.WithSecrets:
		return invalid("backup %s has no record of its secrets; write another with mesh backup run %s", in.Source.ID, in.FromModule)
	case record == nil:
		return nil
	}
	nodes := slices.Sorted(maps.Keys(p.Deployed[r.Module]))
	names, unmatched := retargetSecrets(record, p.Deployed[r.Module][nodes[0]])
	if !in.WithSecrets {
		if len(names) > 0 {
			r.note(fmt.Sprintf("%s keeps its own generated secrets; if %s encrypted data with %s, add --with-secrets",
				r.Module, in.FromModule, strings.Join(names, " or ")))
		}
		return nil
	}
	for _, name := range unmatched {
		r.note(fmt.Sprintf("secret %s is not copied, because %s does not declare it in the same way", name, r.Module))
	}
	r.Version.permissions = []string{api.ConfigGet.Action}
	r.Version.Secrets.FromModule = in.FromModule
	r.Version.Origins = p.originsOf(r)
	return s.planSecrets(ctx, tx, p, r, record)
}

// retargetSecrets makes a record describe target, with only the generated secrets that both declare. It returns the names of those,
// and of the other generated ones.
func retargetSecrets(record *moduleversion.Record, target schema.Manifest) (common, unmatched []string) {
	declared := record.Manifests[record.Manifest].OwnSecrets
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		own, found := target.OwnSecrets[name]
		switch {
		case declared[name].Given:
		case found && !own.Given && own.Shared == declared[name].Shared:
			common = append(common, name)
		default:
			unmatched = append(unmatched, name)
		}
	}
	record.Shared = slices.DeleteFunc(record.Shared, func(secret moduleversion.SharedSecret) bool { return !slices.Contains(common, secret.Name) })
	for _, replica := range record.Replicas {
		maps.DeleteFunc(replica.Secrets, func(name string, _ moduleversion.NodeSecret) bool { return !slices.Contains(common, name) })
		record.Manifests[replica.Manifest] = target
	}
	return common, unmatched
}
