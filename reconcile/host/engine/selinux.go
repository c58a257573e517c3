package engine

import (
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
)

// selinuxEnabled reports whether this machine has SELinux, in enforcing or permissive mode.
func selinuxEnabled() bool {
	_, err := os.Stat("/sys/fs/selinux/enforce")
	return err == nil
}

// adaptToSELinux lets a confined container use its bind mounts. The engine labels the owned sources as shared
// container content; other paths keep their labels, because the machine's own services may depend on them.
//
// No label admits a confined container to a socket of the machine, such as the engine's. A container that
// mounts one therefore runs unconfined, unless its module has chosen a label.
func adaptToSELinux(host *container.HostConfig, owned []string) {
	var unlabelled []mount.Mount
	for _, m := range host.Mounts {
		// Only the older Binds syntax can request a label, and it cannot express a path with a colon.
		if m.Type != mount.TypeBind || !slices.Contains(owned, m.Source) || strings.Contains(m.Source+m.Target, ":") {
			unlabelled = append(unlabelled, m)
			continue
		}
		bind := m.Source + ":" + m.Target + ":z"
		if m.ReadOnly {
			bind += ",ro"
		}
		host.Binds = append(host.Binds, bind)
	}
	host.Mounts = unlabelled
	hasLabel := slices.ContainsFunc(host.SecurityOpt, func(option string) bool { return strings.HasPrefix(option, "label") })
	if !hasLabel && slices.ContainsFunc(host.Mounts, isSocket) {
		host.SecurityOpt = append(host.SecurityOpt, "label=type:spc_t") // label=disable would also stop the labelling of mounts
	}
}

func isSocket(m mount.Mount) bool {
	info, err := os.Stat(m.Source)
	return m.Type == mount.TypeBind && err == nil && info.Mode()&fs.ModeSocket != 0
}
