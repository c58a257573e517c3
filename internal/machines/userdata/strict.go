package userdata

import (
	"strings"

	"github.com/mesh-control/mesh/internal/machines/cloudinit"
)

// StopAtFirstFailure returns user data in which any command of runcmd fails cloud-init. It adds no runcmd to user data that has
// none, because that would replace the one in the image's own configuration.
func StopAtFirstFailure(text string) string {
	hasCommands := false
	err := forEachPart(text, func(f format, part string) error {
		hasCommands = hasCommands || (f != formatScript && strings.Contains(part, "runcmd"))
		return nil
	})
	switch {
	case err != nil: // cloud-init may still be able to read it
		return text
	case hasCommands:
		return cloudinit.Combine(text, cloudinit.StopAtFirstFailure)
	case formatOf(text) == formatMIME: // cloud-init ignores a file without the header MIME-Version, but not a part
		return cloudinit.Combine(text)
	}
	return text
}
