package buildkitd

import (
	"os"
	"strconv"
	"syscall"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

const runtimeName = "mesh-buildkit-runtime"

// execRuntime runs the container runtime so that the kernel kills build steps first when memory runs out. buildkitd has no option for
// that. Steps would inherit its own score, but then every shortage would kill the idle daemon.
func execRuntime(args []string) error {
	runtime, err := pinned.FindRuntime()
	if err != nil {
		return err
	}
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(pressure.BuildOOMScore)), 0) // a build works without it
	return syscall.Exec(runtime, append([]string{runtime}, args...), os.Environ())                //nolint:gosec // the arguments are buildkitd's
}
