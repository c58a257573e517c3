package survey

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// IsFile reports whether a part is not a database.
func IsFile(part api.BackupPart) bool { return part.Kind != api.PartDatabase }

// DataKind returns the name of a part in [moduledata.Incomplete].
func DataKind(part api.BackupPart) string {
	if IsFile(part) {
		return api.OnlyFiles
	}
	return api.OnlyDatabase
}

// IndexOfPart returns the index of the same data on the same node, or -1.
func IndexOfPart(parts []api.BackupPart, part api.BackupPart) int {
	return slices.IndexFunc(parts, func(other api.BackupPart) bool {
		return other.String() == part.String() && other.Node == part.Node && other.Provider == part.Provider
	})
}

// DescribeWithNodes lists parts for display.
func DescribeWithNodes(parts []api.BackupPart) string {
	described := make([]string, len(parts))
	for i, part := range parts {
		described[i] = part.String() + " of " + part.Node
	}
	return strings.Join(described, ", ")
}
