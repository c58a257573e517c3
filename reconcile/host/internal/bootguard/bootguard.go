// Package bootguard installs the systemd unit that closes the internal ports during a boot. The host starts after the engine, which by
// then has started the servers.
package bootguard

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

// paths returns the unit file of the host with the given root directory, and the link that enables it.
func paths(root string) (unit, link string) {
	name := strings.Replace(systemd.Unit(root), "mesh-host", "mesh-firewall", 1)
	return "/etc/systemd/system/" + name, "/etc/systemd/system/multi-user.target.wants/" + name
}

// render orders the unit after the firewalls, whose rules it copies, and which may flush every table. The engine starts even if the unit fails.
func render(program, root string) string {
	quote := func(word string) string {
		return strings.NewReplacer("$", "$$", "%", "%%").Replace(strconv.Quote(word))
	}
	return `# Written by mesh-host, and removed by mesh-host stop --services.
[Unit]
Description=Closes the internal ports of Mesh to other machines
After=nftables.service firewalld.service ufw.service netfilter-persistent.service iptables.service ip6tables.service
Before=docker.service podman-restart.service
RequiresMountsFor=` + quote(program) + `

[Service]
Type=oneshot
ExecStart=` + quote(program) + ` firewall ` + quote("--root="+root) + `
TimeoutStartSec=60

[Install]
WantedBy=multi-user.target
`
}

// Install has the next boot run this program, because the installed one may predate an upgrade. It does nothing without systemd.
func Install(root string) error {
	if !systemd.Runs() || strings.HasPrefix(root, os.TempDir()+"/") {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	unit, link := paths(root)
	if current, _ := os.ReadFile(unit); string(current) != render(program, root) {
		err = files.Write(unit, []byte(render(program, root)), 0o644, files.KeepOwner)
	}
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(link), 0o755)); err != nil {
		return err
	}
	if err := os.Symlink(unit, link); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// Remove deletes the unit, if it exists.
func Remove(root string) error {
	unit, link := paths(root)
	if _, err := os.Stat(unit); err != nil {
		return nil //nolint:nilerr // Install has not written it
	}
	return errors.Join(os.RemoveAll(link), os.Remove(unit))
}
