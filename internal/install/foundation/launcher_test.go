package foundation

import (
	"bufio"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fakePackages is a broker whose RabbitMQ packages are scripts that print their version and data directory.
type fakePackages struct {
	t      *testing.T
	broker Broker
	lib    string
}

// newFakePackages returns a broker with the start script of the first release.
func newFakePackages(t *testing.T) fakePackages {
	t.Helper()
	f := fakePackages{t, Broker{Dir: t.TempDir()}, t.TempDir()}
	f.writeScript(f.broker.launcherPath(), `exec "$@"`)
	f.writeScript(filepath.Join(f.lib, "epmd"), "")
	return f
}

func (f fakePackages) writeScript(path, body string) {
	f.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o700); err != nil {
		f.t.Fatal(err)
	}
}

func (f fakePackages) server(version string) string {
	return filepath.Join(f.lib, "rabbitmq_server-"+version, "sbin", "rabbitmq-server")
}

func (f fakePackages) install(version string) {
	f.writeScript(f.server(version), `echo `+version+` "${RABBITMQ_MNESIA_BASE##*/}"; exec sleep 600`)
}

func (f fakePackages) remove(version string) {
	f.t.Helper()
	if err := os.RemoveAll(filepath.Join(f.lib, "rabbitmq_server-"+version)); err != nil {
		f.t.Fatal(err)
	}
}

// start runs the command that a mesh installed with RabbitMQ 3.10.8 declares. It returns the first line of
// output, and a function that waits for the exit.
func (f fakePackages) start() (line string, wait func() string) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 2*time.Minute)
	command := Command{Exec: f.broker.launcherPath(), Args: []string{f.server("3.10.8")}}
	command.Env = append(f.broker.environment(), "PATH="+f.lib+":/usr/bin:/bin")
	cmd, err := command.Cmd(ctx)
	if err != nil {
		f.t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		f.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	wait = func() string { _ = cmd.Wait(); return cmd.ProcessState.String() }
	f.t.Cleanup(func() { cancel(); wait() })
	line, _ = bufio.NewReader(stdout).ReadString('\n')
	return strings.TrimSpace(line), wait
}

// These tests are not parallel: a fork in another test would make starting a new script fail with ETXTBSY.

func TestLauncherStartsInstalledVersionOnDataOfItsSeries(t *testing.T) {
	f := newFakePackages(t)
	if err := f.broker.UpdateLauncher(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ installed, want string }{
		{"4.0.5", "4.0.5 mnesia-4.0"},
		{"3.10.8", "3.10.8 mnesia"},
		{"3.10.25", "3.10.25 mnesia"},
		{"4.0.9 4.0.10", "4.0.10 mnesia-4.0"},
		{"", ""},
	} {
		for version := range strings.FieldsSeq(c.installed) {
			f.install(version)
		}
		if got, _ := f.start(); got != c.want {
			t.Errorf("with %q installed, version and data = %q, want %q", c.installed, got, c.want)
		}
		for version := range strings.FieldsSeq(c.installed) {
			f.remove(version)
		}
	}
}

func TestLauncherStopsServerWhosePackageWasReplaced(t *testing.T) {
	f := newFakePackages(t)
	if err := f.broker.UpdateLauncher(); err != nil {
		t.Fatal(err)
	}
	f.install("3.10.8")
	_, wait := f.start()
	f.remove("3.10.8")
	if got, want := wait(), "signal: terminated"; got != want {
		t.Errorf("server exited with %q, want %q", got, want)
	}
}

func TestUpdateLauncherSkipsInstallationWithoutBroker(t *testing.T) {
	b := Broker{Dir: t.TempDir()}
	if err := b.UpdateLauncher(); err != nil {
		t.Fatal(err)
	}
	if entries, _ := os.ReadDir(b.Dir); len(entries) != 0 {
		t.Errorf("directory contains %v, want nothing", entries)
	}
}

func TestPostgresRefusesDataOfMissingMajorVersion(t *testing.T) {
	p := Postgres{Dir: t.TempDir(), Password: "secret"}
	if err := os.Mkdir(p.dataDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(p.dataDir(), "PG_VERSION"), []byte("8.4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, commandErr := p.Command()
	for name, err := range map[string]error{"Init": p.Init(t.Context()), "Command": commandErr, "WaitReady": p.WaitReady(t.Context())} {
		if want := "apt install postgresql-8.4"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want one with %q", name, err, want)
		}
	}
}
