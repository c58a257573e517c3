package restic

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const (
	// packagedName is the name of the release's restic; see scripts/restic.
	packagedName = "mesh-restic"
	// oldestMinor is the first version 0.x that opens repositories of format 2.
	oldestMinor   = 14
	remedyInstall = "install Mesh's package mesh or mesh-host, which contains it, or put one from https://restic.net in /usr/local/bin"
)

// hostPackageDir has the copy of the package mesh-host, because the one in /usr/bin belongs to the package mesh. Tests replace it.
var hostPackageDir = "/usr/lib/mesh-host"

// IsInstalled reports whether this machine has a restic.
func IsInstalled() bool {
	_, err := findProgram()
	return err == nil
}

// findProgram returns the path of the release's restic, or else of the machine's.
func findProgram() (string, error) {
	candidates := []string{packagedName, filepath.Join(hostPackageDir, packagedName)}
	if self, err := os.Executable(); err == nil { // an unpacked archive need not be in the PATH
		candidates = append([]string{filepath.Join(filepath.Dir(self), packagedName)}, candidates...)
	}
	for _, candidate := range candidates {
		if program, err := exec.LookPath(candidate); err == nil {
			return program, nil
		}
	}
	program, err := exec.LookPath("restic")
	if err != nil {
		return "", fmt.Errorf("%w: %s", ErrNotInstalled, remedyInstall)
	}
	return program, nil
}

// blameOldVersion adds the remedy to a failure of an unsupported restic, such as that of Ubuntu 22.04. That one is not refused in
// advance, which would stop the backups that it can write.
func blameOldVersion(ctx context.Context, program string, failure error) error {
	minor, known := minorVersion(ctx, program)
	if !known || minor >= oldestMinor {
		return failure
	}
	return fmt.Errorf("%w; %s is version 0.%d, and Mesh needs 0.%d or later: %s", failure, program, minor, oldestMinor, remedyInstall)
}

// minorVersion returns the x of a restic's version 0.x.
func minorVersion(ctx context.Context, program string) (minor int, known bool) {
	out, _ := exec.CommandContext(ctx, program, "version").Output() // a failure leaves the version unknown
	parsed, _ := fmt.Sscanf(string(out), "restic 0.%d", &minor)
	return minor, parsed == 1
}
