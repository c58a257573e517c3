// Package isolated runs a package's tests in a network namespace of their own, which has only a loopback interface.
package isolated

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const marker = "IN_TEST_NETWORK_NAMESPACE"

// Main starts the test binary again in the namespace, and exits. Without privileges, it also creates a user namespace.
// If the machine forbids that too, it reports one skipped test.
func Main(m *testing.M) {
	var err error
	if os.Getenv(marker) == "" {
		err = restart()
	} else if err = netlink.LinkSetUp(&netlink.Device{Index: 1}); err == nil {
		os.Exit(m.Run())
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(max(1, exit.ExitCode()))
	}
	if errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOSPC) { // ENOSPC: the limit of namespaces is 0
		skipAll(err)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "create a network namespace for the tests:", err)
		os.Exit(1)
	}
}

// skipAll exits without running the package's tests, which must not reach the machine's network.
func skipAll(cause error) {
	flag.Parse()
	_ = flag.Set("test.testlogfile", "") // testing.Main cannot write it
	skip := func(t *testing.T) { t.Skip("the package's tests need a network namespace:", cause) }
	testing.Main(regexp.MatchString, []testing.InternalTest{{Name: "TestInNetworkNamespace", F: skip}}, nil, nil)
}

func restart() error {
	runtime.LockOSThread()                                // Pdeathsig applies to the thread
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...) //nolint:gosec // the test runs itself again
	cmd.Args[0], cmd.Env, cmd.Stdout, cmd.Stderr = os.Args[0], append(os.Environ(), marker+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if !testenv.HasPrivileges() {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return cmd.Run()
}
