package systemd

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/coreos/go-systemd/v22/dbus"
	"github.com/coreos/go-systemd/v22/unit"

	"github.com/mesh-control/mesh/internal/files"
)

const unitDirectory = "/etc/systemd/system"

// packagedUnit is where the Debian package installs its systemd unit file. That file is used only if an
// operator starts the unit manually, because [Service.Start] overrides it with a generated one.
const packagedUnit = "/usr/lib/systemd/system/mesh-host.service"

// Packaged returns the content of the Debian package's unit file. It matches the unit that [Service.Start]
// writes for a default installation.
func Packaged() string {
	s := Service{Config: "/var/lib/mesh/host/config.json", Command: []string{"/usr/bin/mesh-host", "run"}}
	_, text, _ := strings.Cut(s.renderUnit(), "\n")
	return text
}

// generatedMarker is the text at the start of every unit file that mesh-host writes. A file without it is
// never overwritten or removed.
const generatedMarker = "# Written by mesh-host, and removed by mesh-host stop. Change it with: systemctl edit "

// Service describes the systemd service that runs a host.
type Service struct {
	Root    string   // the node's root directory; "" for the file system root
	Config  string   // path of the host's configuration; the unit starts only if it exists
	Command []string // command line that runs the host
}

// Unit returns the name of the systemd unit for the host with the given root directory.
func Unit(root string) string {
	if root == "" {
		return "mesh-host.service"
	}
	return "mesh-host-" + unit.UnitNamePathEscape(root) + ".service"
}

func (s Service) unitFilePath() string { return filepath.Join(unitDirectory, Unit(s.Root)) }

// renderUnit returns the systemd unit file for mesh-host.
//
// Restarts are unlimited, so that mesh-host recovers once a full disk has space again.
//
// Module services run in this unit's cgroup when they cannot get their own systemd scope. To protect them,
// the unit has no task limit and survives OOM kills, and stopping it kills only mesh-host.
//
// The open files limit is raised because services inherit it, and the default of 1024 is too low for a
// server.
func (s Service) renderUnit() string {
	words := make([]string, len(s.Command))
	for i, word := range s.Command {
		words[i] = strings.ReplaceAll(strconv.Quote(word), "$", "$$")
	}
	percent := strings.NewReplacer("%", "%%")
	return generatedMarker + Unit(s.Root) + `
[Unit]
Description=Makes this machine what its mesh declares
Wants=network-online.target
After=network-online.target docker.service podman.socket
StartLimitIntervalSec=0
ConditionPathExists=` + percent.Replace(s.Config) + `

[Service]
ExecStart=` + percent.Replace(strings.Join(words, " ")) + `
Restart=always
RestartSec=2
KillMode=process
TimeoutStopSec=20
LimitNOFILE=65536:524288
TasksMax=infinity
OOMPolicy=continue

[Install]
WantedBy=multi-user.target
`
}

// Start installs, enables and starts the unit.
func (s Service) Start(ctx context.Context) error {
	if generated, err := s.hasGeneratedUnit(); generated || errors.Is(err, fs.ErrNotExist) {
		if err := files.Write(s.unitFilePath(), []byte(s.renderUnit()), 0o644, files.KeepOwner); err != nil {
			return err
		}
	}
	return withConnection(ctx, "start "+Unit(s.Root), func(ctx context.Context, conn *dbus.Conn) error {
		if _, _, err := conn.EnableUnitFilesContext(ctx, []string{Unit(s.Root)}, false, true); err != nil {
			return err
		}
		if err := conn.ReloadContext(ctx); err != nil {
			return err
		}
		return runJob(ctx, func(done chan<- string) (int, error) {
			return conn.StartUnitContext(ctx, Unit(s.Root), "replace", done)
		})
	})
}

// hasPackagedUnit reports whether the Debian package installed a systemd unit for this host. An operator may
// have started that unit, so [Service.Stop] stops it too.
func (s Service) hasPackagedUnit() bool {
	_, err := os.Stat(packagedUnit)
	return s.Root == "" && err == nil
}

// hasGeneratedUnit reports whether the unit file exists and was written by mesh-host.
func (s Service) hasGeneratedUnit() (generated bool, err error) {
	text, err := os.ReadFile(s.unitFilePath())
	return bytes.HasPrefix(text, []byte(generatedMarker)), err
}

// Stop stops the unit if it exists. If mesh-host wrote the unit file, Stop also disables and removes it.
func (s Service) Stop(ctx context.Context) error {
	generated, err := s.hasGeneratedUnit()
	if missing := errors.Is(err, fs.ErrNotExist); missing && !s.hasPackagedUnit() {
		return nil
	} else if err != nil && !missing {
		return err
	}
	return withConnection(ctx, "stop "+Unit(s.Root), func(ctx context.Context, conn *dbus.Conn) error {
		err := runJob(ctx, func(done chan<- string) (int, error) {
			return conn.StopUnitContext(ctx, Unit(s.Root), "replace", done)
		})
		if err != nil || !generated {
			return err
		}
		if _, err := conn.DisableUnitFilesContext(ctx, []string{Unit(s.Root)}, false); err != nil {
			return err
		}
		if err := os.Remove(s.unitFilePath()); err != nil {
			return err
		}
		return conn.ReloadContext(ctx)
	})
}
