package restic

import (
	"context"
	"strings"
)

var patternEscaper = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// RestoreSome is like [Repository.Restore], but writes only some paths below the snapshot's top-level directory. It skips those
// that the snapshot lacks, and follows no symbolic link.
func (r Repository) RestoreSome(ctx context.Context, snapshot, dir string, names []string) error {
	args := []string{"restore", "--no-lock", "--verify", "--target", dir}
	for _, name := range names {
		args = append(args, "--include=/*/"+patternEscaper.Replace(name))
	}
	return r.run(ctx, call{args: append(args, "--", snapshot)})
}
