// Package shortlist formats lists of names that may be too long for a message.
package shortlist

import (
	"fmt"
	"strings"
)

// Join joins up to limit names with the separator and counts the rest, as in "a, b and 3 more".
func Join(names []string, separator string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, separator)
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], separator), len(names)-limit)
}
