package appbackup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// relocateStep gives a stopped module its new nodes and databases, or brings a removed one back.
type relocateStep struct{ releasingStep }

func (relocateStep) describe(s step) string {
	if s.Recreate == nil {
		return s.Move.String()
	}
	nodes := slices.Sorted(maps.Keys(s.Recreate.Origins))
	return fmt.Sprintf("recreate %s on %s, stopped, from %s", s.Move.Module, strings.Join(nodes, ", "), s.Version)
}
