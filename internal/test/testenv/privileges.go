package testenv

import (
	"os"
	"os/exec"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// RequirePrivileges skips a test unless it may run containers, mount file systems and create network namespaces. Root in an
// unprivileged container may not, and neither may a test on a machine where dockerd has failed to start.
func RequirePrivileges(t testing.TB) {
	t.Helper()
	SkipShort(t)
	if missing := missingPrivilege(); missing != "" {
		t.Skip("containers, mounts and network namespaces need " + missing)
	}
}

// HasPrivileges reports whether [RequirePrivileges] lets a test continue.
func HasPrivileges() bool { return missingPrivilege() == "" }

func missingPrivilege() string {
	if os.Getenv(EngineVariable) == noEngine {
		return "a machine on which dockerd starts"
	}
	return missingPermission()
}

var missingPermission = sync.OnceValue(func() string {
	if os.Geteuid() != 0 {
		return "root"
	}
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_NET_ADMIN
	var data [2]unix.CapUserData
	_ = unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0]) // a failure leaves none set
	if data[0].Effective&needed != needed {
		return "CAP_SYS_ADMIN and CAP_NET_ADMIN"
	}
	if exec.Command("unshare", "--mount", "--net", "true").Run() != nil {
		return "permission to create namespaces"
	}
	return ""
})
