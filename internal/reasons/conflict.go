package reasons

// ConflictRemedy returns the remedy for a module whose name is defined twice. rivals lists the other repositories that define it.
// One that meets a snapshot is usually the same project, which has been pushed since its launch.
func ConflictRemedy(module string, isSnapshot bool, rivals []string) string {
	if !isSnapshot || len(rivals) == 0 {
		return Sources.Remedy("conflict")
	}
	return "mesh repo add " + rivals[0] + " --confirm " + module
}
