// Package bootguard installs the systemd unit that closes the internal ports during a boot. The host starts after the engine, which by
// then has started the servers.
package bootguard

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// render orders the unit after the firewalls, whose rules it copies, and which may flush every table. The engine starts even if the unit
// fails,
// except after [InstallRequired].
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
	if !isInstallable(root) {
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
	if err != nil {
		return err
	}
	return ensureLink(unit, link)
}

// InstallRequired is like [Install], but the engine then starts only if the unit has succeeded.
func InstallRequired(root string) error {
	if !isInstallable(root) {
		return nil
	}
	if err := Install(root); err != nil {
		return err
	}
	unit, _ := paths(root)
	for _, link := range engineLinks(unit) {
		if err := ensureLink(unit, link); err != nil {
			return err
		}
	}
	return nil
}

func isInstallable(root string) bool {
	return systemd.Runs() && !strings.HasPrefix(root, os.TempDir()+"/")
}

// engineLinks returns the links that make each engine require a unit.
func engineLinks(unit string) []string {
	dir, name := filepath.Split(unit)
	return []string{dir + "docker.service.requires/" + name, dir + "podman-restart.service.requires/" + name}
}

func ensureLink(unit, link string) error {
	if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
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
	if err := releaseEngines(unit); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(link), os.Remove(unit))
}

// releaseEngines undoes [InstallRequired]. Without the reload, an engine could not restart once the unit's program is gone.
func releaseEngines(unit string) error {
	links := engineLinks(unit)
	if !slices.ContainsFunc(links, files.Exists) {
		return nil
	}
	for _, link := range links {
		if err := os.RemoveAll(link); err != nil {
			return err
		}
	}
	return exec.CommandContext(context.Background(), "systemctl", "daemon-reload").Run()
}
