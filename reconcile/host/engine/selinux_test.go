package engine

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/mesh-control/mesh/schema"
)

func TestSELinuxLabelsOnlyOwnedMounts(t *testing.T) {
	t.Parallel()
	host := &container.HostConfig{}
	setContainerMounts(host, schema.Resource{Mounts: []schema.Mount{
		{Source: "/srv/data", Target: "/data"}, {Source: "/etc/mesh/app", Target: "/secrets", ReadOnly: true},
		{Source: "/etc/ssl/certs", Target: "/certs"}, {Volume: "cache", Target: "/cache"},
	}})
	adaptToSELinux(host, []string{"/srv/data", "/etc/mesh/app"})
	if want := []string{"/srv/data:/data:z", "/etc/mesh/app:/secrets:z,ro"}; !slices.Equal(host.Binds, want) {
		t.Errorf("binds = %q, want %q", host.Binds, want)
	}
	if len(host.Mounts) != 2 || host.Mounts[0].Target != "/certs" || host.Mounts[1].Target != "/cache" || len(host.SecurityOpt) != 0 {
		t.Errorf("mounts = %+v, options = %q; want /certs and /cache, and no options", host.Mounts, host.SecurityOpt)
	}
}

func TestSELinuxExemptsContainerThatMountsSocket(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "engine.sock")
	if err := syscall.Mknod(socket, syscall.S_IFSOCK|0o600, 0); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ declared, want []string }{
		{nil, []string{"label=type:spc_t"}},
		{[]string{"label=type:own_t"}, []string{"label=type:own_t"}},
	} {
		host := &container.HostConfig{SecurityOpt: c.declared}
		setContainerMounts(host, schema.Resource{Mounts: []schema.Mount{{Source: socket, Target: "/run/engine.sock"}}})
		if adaptToSELinux(host, nil); !slices.Equal(host.SecurityOpt, c.want) {
			t.Errorf("with options %q, options = %q, want %q", c.declared, host.SecurityOpt, c.want)
		}
	}
}
