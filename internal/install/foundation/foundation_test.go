package foundation_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// traversableTempDir returns a temporary directory that other users can traverse.
func traversableTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "foundation-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	return dir
}

func issueCertificate(t *testing.T) (ca *pki.CA, cert, key []byte, fingerprint string) {
	t.Helper()
	ca, err := pki.NewCA("test")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err = ca.Issue("server", []string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	fingerprint, err = pki.FingerprintPEM(cert)
	if err != nil {
		t.Fatal(err)
	}
	return ca, cert, key, fingerprint
}

// renewCertificate returns the renewed chain and its serial number.
func renewCertificate(t *testing.T, ca *pki.CA, cert []byte) (chain []byte, serial string) {
	t.Helper()
	before, err := pki.ParseCertificate(cert)
	if err != nil {
		t.Fatal(err)
	}
	if chain, err = ca.Renew(before, time.Now()); err != nil {
		t.Fatal(err)
	}
	after, err := pki.ParseCertificate(chain)
	if err != nil {
		t.Fatal(err)
	}
	return chain, after.SerialNumber.String()
}

// startServerProcess starts command. The returned stop function sends a signal and waits for the process to
// exit.
func startServerProcess(t *testing.T, command foundation.Command, err error) (process *os.Process, stop func(syscall.Signal)) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	cmd, err := command.Cmd(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Setsid = false, true // Linux shares CPU time per session, so a new session keeps other tests from starving the server
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	stopped := false
	stop = func(signal syscall.Signal) {
		if stopped {
			return
		}
		stopped = true
		if err := cmd.Process.Signal(signal); err != nil {
			t.Errorf("signal: %v", err)
		}
		select {
		case <-done:
		case <-time.After(time.Minute):
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			<-done
			t.Errorf("%s does not stop on %s: %s", command.Exec, signal, &output)
		}
	}
	t.Cleanup(func() { stop(syscall.SIGKILL) })
	return cmd.Process, stop
}

func waitPortClosed(t *testing.T, port int) {
	t.Helper()
	ctx := timeoutContext(t)
	for {
		conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if errors.Is(err, syscall.ECONNREFUSED) {
			return
		}
		if err == nil {
			conn.Close()
		}
		select {
		case <-ctx.Done():
			t.Fatalf("port %d is still open", port)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// awaitCertificate waits until PostgreSQL serves the certificate. The reload is asynchronous.
func awaitCertificate(t *testing.T, address, serial string) {
	t.Helper()
	served, ctx := "", timeoutContext(t)
	for served != serial {
		conn, err := pgx.Connect(ctx, address)
		if err != nil {
			t.Fatalf("certificate serial = %s, want %s: %v", served, serial, err)
		}
		served = conn.PgConn().Conn().(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.String()
		conn.Close(ctx)
	}
}

func TestPostgresPersistsDataAndRequiresPassword(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	config := foundation.Postgres{
		Dir: filepath.Join(traversableTempDir(t), "pg"), Port: testenv.FreePort(t), Password: "it's secret", Settings: map[string]string{"fsync": "off"},
	}
	if os.Geteuid() == 0 {
		config.User = "postgres"
	}
	var ca *pki.CA
	ca, config.CertPEM, config.KeyPEM, _ = issueCertificate(t)
	query := func(address, sql string) (string, error) {
		conn, err := pgx.Connect(timeoutContext(t), address)
		if err != nil {
			return "", err
		}
		defer conn.Close(timeoutContext(t))
		var result string
		err = conn.QueryRow(timeoutContext(t), sql).Scan(&result)
		return result, err
	}
	for run := range 2 {
		if err := config.Init(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
		command, err := config.Command()
		process, stop := startServerProcess(t, command, err)
		if err := config.WaitReady(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
		superuser := config.URL(foundation.DefaultDatabaseUser, config.Password, "postgres")
		if run == 0 {
			if _, err := query(superuser, "SELECT set_config('a.b', '', false)"); err != nil {
				t.Fatal(err)
			}
			if _, err := query(superuser, "CREATE DATABASE kept"); err != nil && !errors.Is(err, pgx.ErrNoRows) {
				t.Fatal(err)
			}
		}
		kept := config.URL(foundation.DefaultDatabaseUser, config.Password, "kept")
		if tls, err := query(kept, "SELECT ssl::text FROM pg_stat_ssl WHERE pid = pg_backend_pid()"); err != nil || tls != "true" {
			t.Errorf("run %d: ssl = %q, %v; want true", run, tls, err)
		}
		if _, err := query(config.URL(foundation.DefaultDatabaseUser, "wrong", "postgres"), "SELECT ''"); err == nil {
			t.Error("a wrong password was accepted")
		}
		chain, serial := renewCertificate(t, ca, config.CertPEM)
		if err := config.ReplaceCertificate(chain); err != nil {
			t.Error(err)
		}
		awaitCertificate(t, kept, serial)
		text, err := os.ReadFile(config.PidFile())
		if err != nil || !strings.HasPrefix(string(text), strconv.Itoa(process.Pid)+"\n") {
			t.Errorf("PID file = %q, want %d: %v", text, process.Pid, err)
		}
		stop(syscall.SIGTERM)
		waitPortClosed(t, config.Port)
	}
}

func TestLongBrokerAppliesConfigAndStopsWithEPMD(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	config := foundation.Broker{
		Dir: filepath.Join(traversableTempDir(t), "mq"), AMQPSPort: testenv.FreePort(t), ManagementPort: testenv.FreePort(t),
		DistPort: testenv.FreePort(t), EPMDPort: testenv.FreePort(t),
		AdminUser: "root", AdminPassword: "p:ss/w@rd", ConsumerTimeout: 3 * time.Hour,
	}
	ca, cert, key, fingerprint := issueCertificate(t)
	config.CertPEM, config.KeyPEM = cert, key
	if err := config.Init(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	command, err := config.Command()
	process, stop := startServerProcess(t, command, err)
	if err := config.WaitReady(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	if timeout, err := config.ReadConsumerTimeout(timeoutContext(t)); err != nil || timeout != 3*time.Hour {
		t.Errorf("consumer timeout = %s, %v; want 3h", timeout, err)
	}
	u, err := url.Parse(config.URL(config.AdminUser, config.AdminPassword))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", u.Host, pki.ClientConfig(fingerprint))
	if err != nil {
		t.Errorf("connect with the pin: %v", err)
	} else {
		defer conn.Close()
	}
	chain, serial := renewCertificate(t, ca, cert)
	if err := config.ReplaceCertificate(timeoutContext(t), chain); err != nil {
		t.Error(err)
	}
	again, err := tls.Dial("tcp", u.Host, pki.ClientConfig(fingerprint))
	if err != nil {
		t.Errorf("connect with the same pin after renewal: %v", err)
	} else {
		if served := again.ConnectionState().PeerCertificates[0].SerialNumber.String(); served != serial {
			t.Errorf("certificate serial = %s, want %s", served, serial)
		}
		again.Close()
	}
	text, err := os.ReadFile(config.PidFile())
	if err != nil || strings.TrimSpace(string(text)) != strconv.Itoa(process.Pid) {
		t.Errorf("PID file = %q, want %d: %v", text, process.Pid, err)
	}
	// All ports, including Erlang's, listen only on loopback.
	if out, err := exec.Command("ss", "-Hltnp").CombinedOutput(); err == nil {
		for line := range strings.Lines(string(out)) {
			if strings.Contains(line, "pid="+strconv.Itoa(process.Pid)+",") && !strings.Contains(line, "127.0.0.1:") {
				t.Errorf("non-loopback listener: %s", line)
			}
		}
	}
	stop(syscall.SIGTERM)
	waitPortClosed(t, config.EPMDPort)

	_, kill := startServerProcess(t, command, nil)
	if err := config.WaitReady(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	kill(syscall.SIGKILL)
	waitPortClosed(t, config.EPMDPort)
	waitPortClosed(t, config.AMQPSPort)
}

func TestInitReportsMissingSettings(t *testing.T) {
	t.Parallel()
	if err := (foundation.Postgres{Dir: t.TempDir()}).Init(timeoutContext(t)); err == nil || !strings.Contains(err.Error(), "password") {
		t.Errorf("PostgreSQL without a password: %v", err)
	}
	broker := foundation.Broker{Dir: t.TempDir(), AdminUser: "a", AdminPassword: "b"}
	if err := broker.Init(timeoutContext(t)); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("RabbitMQ without a certificate: %v", err)
	}
	broker.AdminUser = ""
	if err := broker.Init(timeoutContext(t)); err == nil || !strings.Contains(err.Error(), "administrator") {
		t.Errorf("RabbitMQ without an administrator: %v", err)
	}
}
