package buildkitd

import (
	"io/fs"
	"os"
	"strings"
)

// dockerProfile is the AppArmor profile that Docker loads when it starts, and applies to its own builds.
const dockerProfile = "docker-default"

// appArmorProfile returns the profile for build steps, or "" if the machine cannot apply it. BuildKit would fail every step then, so
// this repeats its conditions.
func appArmorProfile(root fs.FS) string {
	if _, err := fs.Stat(root, "sbin/apparmor_parser"); err != nil {
		return ""
	}
	loaded, _ := fs.ReadFile(root, "sys/kernel/security/apparmor/profiles") // exists only while AppArmor is enabled
	if os.Getenv("container") != "" || !strings.Contains("\n"+string(loaded), "\n"+dockerProfile+" (") {
		return ""
	}
	return dockerProfile
}
