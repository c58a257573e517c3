package buildkitd

import (
	"errors"
	"fmt"
	"os"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
)

// configTemplate is the template for buildkitd.toml. It disables the gateway frontend, because that lets a
// Dockerfile run an arbitrary image as its parser. It also disables the build history, which would keep
// layers even when the cache is over its size limit.
const configTemplate = `root = "` + sandboxDir + `/state"

[grpc]
address = ["unix://` + sandboxDir + "/" + daemonSocketFile + `"]

[cdi]
disabled = true

[history]
maxEntries = 0

[frontend."gateway.v0"]
enabled = false

[worker.containerd]
enabled = false

[worker.oci]
enabled = true
binary = %q
apparmor-profile = %q
defaultCgroupParent = %q
networkMode = "cni"
cniConfigPath = "` + sandboxDir + "/" + cniFile + `"
cniBinaryPath = "` + sandboxBin + `"
cniPoolSize = 2
gc = true

[[worker.oci.gcpolicy]]
all = true
maxUsedSpace = %d
`

const cniConfig = `{"cniVersion": "1.0.0", "name": "mesh", "type": "` + relayPlugin + `"}`

func (d Daemon) writeConfig(cgroup string) error {
	if _, err := pinned.FindRuntime(); err != nil {
		return err
	}
	return errors.Join(
		writeIfChanged(configFile, fmt.Sprintf(configTemplate, sandboxBin+"/"+runtimeName, appArmorProfile(os.DirFS("/")), cgroup, d.CacheSize)),
		writeIfChanged(cniFile, cniConfig),
		writeIfChanged(resolvFile, d.Relay.NamespaceResolvConf()),
	)
}

// writeIfChanged writes the file only if its content differs, so that the daemon can restart on a full disk.
func writeIfChanged(name, text string) error {
	if current, err := os.ReadFile(name); err == nil && string(current) == text {
		return nil
	}
	return os.WriteFile(name, []byte(text), 0o644)
}
