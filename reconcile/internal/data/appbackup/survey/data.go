package survey

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// ModulesWithData returns the sorted names of the deployed modules that have files or a database.
func (s *Survey) ModulesWithData() []string {
	found := map[string]bool{}
	for module := range s.Deployed {
		found[module] = found[module] || len(s.DeployedData(module)) > 0
		for _, owner := range s.Mesh.Shares[module] {
			found[owner] = found[owner] || len(s.Databases(owner)) > 0
		}
	}
	maps.DeleteFunc(found, func(_ string, hasData bool) bool { return !hasData })
	return slices.Sorted(maps.Keys(found))
}

// DeployedData returns all parts of a module. The databases come first, so that the files that their rows refer to are
// in the backup too.
func (s *Survey) DeployedData(module string) []api.BackupPart {
	parts := s.Databases(module)
	for _, node := range slices.Sorted(maps.Keys(s.Deployed[module])) {
		parts = append(parts, s.Files(module, node, s.Deployed[module][node])...)
	}
	return parts
}

// AssignedData is like [Survey.DeployedData], but includes the replicas that have not been sent yet.
func (s *Survey) AssignedData(module string) []api.BackupPart {
	parts := s.Databases(module)
	for _, node := range s.Assigned[module] {
		parts = append(parts, s.Files(module, node, s.ManifestOn(module, node))...)
	}
	return parts
}

// HasFiles reports whether a deployed module has data other than databases.
func (s *Survey) HasFiles(module string) bool {
	return slices.ContainsFunc(s.DeployedData(module), IsFile)
}

// UncoveredData returns the parts of a deployed module's last backup that still exist, but that a backup would now omit.
func (s *Survey) UncoveredData(module string, last api.DataBackup) []api.BackupPart {
	covered := s.DeployedData(module)
	return slices.DeleteFunc(slices.Clone(last.Parts), func(part api.BackupPart) bool {
		_, deployedThere := s.Deployed[module][part.Node]
		isVolume := func(v api.Volume) bool {
			return part.Kind == api.PartVolume && v.Name == part.Name && v.Node == part.Node
		}
		isDatabase := func(d compose.Database) bool {
			return part.Kind == api.PartDatabase && d.Name == part.Name && d.Node == part.Node && d.Provider == part.Provider
		}
		hasVolume := deployedThere && slices.ContainsFunc(s.Volumes[module], isVolume)
		exists := hasVolume || slices.ContainsFunc(s.Mesh.Databases[module], isDatabase)
		return !exists || IndexOfPart(covered, part) >= 0
	})
}

// PresentData adds to a module's deployed data the volumes that it would mount on nodes where it is not deployed.
func (s *Survey) PresentData(module string) []api.BackupPart {
	parts := s.DeployedData(module)
	for _, v := range s.Volumes[module] {
		part := api.BackupPart{Kind: api.PartVolume, Name: v.Name, Node: v.Node}
		if _, deployed := s.Deployed[module][v.Node]; !deployed && s.CheckMounted(module, v.Node, part) == nil {
			parts = append(parts, part)
		}
	}
	return parts
}

// OwnedData returns a module's deployed data, or the databases and volumes that it has left if it has no replica.
func (s *Survey) OwnedData(module string) []api.BackupPart {
	if len(s.Deployed[module]) > 0 {
		return s.DeployedData(module)
	}
	return s.PresentData(module)
}
