package foundation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// DefaultDatabaseUser is the name of the cluster's superuser.
const DefaultDatabaseUser = "postgres"

// Postgres configures one PostgreSQL cluster.
type Postgres struct {
	Dir      string   // the server's base directory; the database files are in its "data" subdirectory
	Port     int      // used on every Listen address
	Listen   []string // IP addresses; default 127.0.0.1
	User     string   // account the server runs as; must not be root
	Password string   // password of the superuser "postgres"
	// CertPEM and KeyPEM turn on TLS, which is then required of every client that does
	// not come from the loopback address.
	CertPEM, KeyPEM []byte
	// Settings are added to the server's configuration, for example "fsync": "off".
	Settings map[string]string
}

// postgresVersions has one subdirectory for each installed major version.
const postgresVersions = "/usr/lib/postgresql"

// PostgresBin returns the program directory of the newest installed PostgreSQL.
func PostgresBin() (string, error) {
	initdb, err := findNewestProgram(postgresVersions+"/*/bin/initdb", "PostgreSQL", "postgresql")
	return filepath.Dir(initdb), err
}

// programDir returns the programs that can open the cluster: those of the major version that created it, or
// the newest if it does not exist yet.
func (p Postgres) programDir() (string, error) {
	text, err := os.ReadFile(filepath.Join(p.dataDir(), "PG_VERSION"))
	if errors.Is(err, fs.ErrNotExist) {
		return PostgresBin()
	}
	if err != nil {
		return "", fmt.Errorf("read the version of the PostgreSQL cluster: %w", err)
	}
	major := strings.TrimSpace(string(text))
	bin := filepath.Join(postgresVersions, major, "bin")
	if _, err := os.Stat(filepath.Join(bin, "postgres")); err != nil {
		return "", fmt.Errorf("the data in %s needs PostgreSQL %s, which is not installed; install it with: apt install postgresql-%[2]s "+
			"(see docs/operations/upgrade.md)", p.dataDir(), major)
	}
	return bin, nil
}

// Init creates the cluster if needed and writes its configuration.
func (p Postgres) Init(ctx context.Context) error {
	if p.Password == "" {
		return errors.New("prepare PostgreSQL: superuser password is required")
	}
	bin, err := p.programDir()
	if err != nil {
		return err
	}
	if err := createPrivateDir(p.Dir, p.User); err != nil {
		return err
	}
	switch _, err := os.Stat(filepath.Join(p.dataDir(), "PG_VERSION")); {
	case errors.Is(err, fs.ErrNotExist):
		if err := p.initdb(ctx, bin); err != nil {
			return err
		}
	case err != nil:
		return fmt.Errorf("check for an existing PostgreSQL data directory: %w", err)
	}
	if len(p.CertPEM) > 0 {
		if err := writeOwnedFile(filepath.Join(p.dataDir(), "server.crt"), p.CertPEM, 0o600, p.User); err != nil {
			return err
		}
		if err := writeOwnedFile(filepath.Join(p.dataDir(), "server.key"), p.KeyPEM, 0o600, p.User); err != nil {
			return err
		}
	}
	if err := writeOwnedFile(filepath.Join(p.dataDir(), "pg_hba.conf"), p.renderHBAConfig(), 0o600, p.User); err != nil {
		return err
	}
	return writeOwnedFile(filepath.Join(p.dataDir(), "mesh.conf"), p.renderConfig(), 0o600, p.User)
}

func (p Postgres) initdb(ctx context.Context, bin string) error {
	password := filepath.Join(p.Dir, "password")
	if err := writeOwnedFile(password, []byte(p.Password+"\n"), 0o600, p.User); err != nil {
		return err
	}
	defer os.Remove(password)
	// Run initdb in a staging directory and rename it afterwards, so that an interrupted initdb is not
	// mistaken for a complete cluster.
	staging := p.dataDir() + ".new"
	if err := os.RemoveAll(staging); err != nil {
		return err
	}
	args := []string{
		"--pgdata=" + staging, "--username=" + DefaultDatabaseUser, "--pwfile=" + password,
		"--auth=scram-sha-256", "--encoding=UTF8", "--locale=C.UTF-8", "--data-checksums",
	}
	if p.Settings["fsync"] == "off" {
		args = append(args, "--no-sync")
	}
	command := Command{Exec: filepath.Join(bin, "initdb"), Args: args, Env: baseEnvironment(p.Dir), Dir: p.Dir, User: p.User}
	cmd, err := command.Cmd(ctx)
	if err != nil {
		return err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("create PostgreSQL cluster in directory %s: %w: %s", p.dataDir(), err, outputTail(out))
	}
	include := filepath.Join(staging, "postgresql.conf")
	file, err := os.OpenFile(include, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("configure PostgreSQL: %w", err)
	}
	_, err = file.WriteString("\ninclude 'mesh.conf'\n")
	if err := errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("configure PostgreSQL: %w", err)
	}
	return os.Rename(staging, p.dataDir())
}

// renderHBAConfig returns pg_hba.conf. Every client needs a password. Remote clients also need TLS, if it is
// enabled.
func (p Postgres) renderHBAConfig() []byte {
	remoteType := "host"
	if len(p.CertPEM) > 0 {
		remoteType = "hostssl"
	}
	var b bytes.Buffer
	fmt.Fprintln(&b, "host all all 127.0.0.0/8 scram-sha-256")
	fmt.Fprintln(&b, "host all all ::1/128 scram-sha-256")
	fmt.Fprintf(&b, "%s all all all scram-sha-256\n", remoteType)
	return b.Bytes()
}

func (p Postgres) renderConfig() []byte {
	var b bytes.Buffer
	set := func(key, value string) {
		fmt.Fprintf(&b, "%s = '%s'\n", key, strings.ReplaceAll(value, "'", "''"))
	}
	set("listen_addresses", strings.Join(p.listenAddresses(), ","))
	set("port", strconv.Itoa(p.Port))
	set("unix_socket_directories", "")
	set("password_encryption", "scram-sha-256")
	if len(p.CertPEM) > 0 {
		set("ssl", "on")
		set("ssl_cert_file", "server.crt")
		set("ssl_key_file", "server.key")
	}
	for _, key := range slices.Sorted(maps.Keys(p.Settings)) {
		set(key, p.Settings[key])
	}
	return b.Bytes()
}

// Command returns the command that runs the server in the foreground. SIGTERM waits for clients to
// disconnect, SIGINT disconnects them and shuts down cleanly, and SIGQUIT exits immediately and forces
// recovery at the next start.
func (p Postgres) Command() (Command, error) {
	bin, err := p.programDir()
	if err != nil {
		return Command{}, err
	}
	return Command{
		Exec: filepath.Join(bin, "postgres"), Args: []string{"-D", p.dataDir()},
		Env: baseEnvironment(p.Dir), Dir: p.Dir, User: p.User, StopSignal: "SIGINT",
	}, nil
}

// WaitReady waits until the server accepts connections. It needs no password.
func (p Postgres) WaitReady(ctx context.Context) error {
	bin, err := p.programDir()
	if err != nil {
		return err
	}
	return retryUntilSuccess(ctx, "PostgreSQL on port "+strconv.Itoa(p.Port), func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, filepath.Join(bin, "pg_isready"),
			"--host="+p.listenAddresses()[0], "--port="+strconv.Itoa(p.Port), "--dbname=postgres")
		cmd.Env = baseEnvironment(p.Dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, outputTail(out))
		}
		return nil
	})
}

// PidFile returns the path of the file whose first line is the server's PID.
func (p Postgres) PidFile() string { return filepath.Join(p.dataDir(), "postmaster.pid") }

// URL returns a connection URL for the server's first listen address.
func (p Postgres) URL(user, password, database string) string {
	mode := "disable"
	if len(p.CertPEM) > 0 {
		mode = "require"
	}
	u := url.URL{
		Scheme: "postgres", User: url.UserPassword(user, password),
		Host: net.JoinHostPort(p.listenAddresses()[0], strconv.Itoa(p.Port)), Path: "/" + database,
		RawQuery: "sslmode=" + mode,
	}
	return u.String()
}

func (p Postgres) dataDir() string { return filepath.Join(p.Dir, "data") }

func (p Postgres) listenAddresses() []string {
	if len(p.Listen) == 0 {
		return []string{"127.0.0.1"}
	}
	return p.Listen
}

// baseEnvironment returns the minimal environment for a server process.
func baseEnvironment(home string) []string {
	return []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + home, "LANG=C.UTF-8"}
}

// outputTail returns the end of a program's output, short enough for an error message.
func outputTail(out []byte) string {
	out = bytes.TrimSpace(out)
	if len(out) > 2000 {
		out = out[len(out)-2000:]
	}
	return string(out)
}
