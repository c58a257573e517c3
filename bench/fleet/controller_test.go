package fleet_test

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// program is a mesh-controller, of this checkout or of a release.
type program struct {
	name string
	path string // empty for the test binary, which writes profiles
}

// controller is a mesh-controller process with its own PostgreSQL server.
type controller struct {
	b        *testing.B
	program  program
	cmd      *exec.Cmd
	log      testenv.Buffer
	database testenv.PrivateDatabase
	pool     *store.Pool
	address  apiclient.ContextFile
	client   *apiclient.Client
	profiler *profiler // nil unless the program writes profiles
}

// startController returns once the program serves. The caller must call stop.
func startController(b *testing.B, p program, hosts *hosts) *controller {
	dir := b.TempDir()
	address := testenv.FreeAddress(b)
	database := testenv.NewPrivateDatabase(b, map[string]string{"shared_preload_libraries": "pg_stat_statements"})
	write := func(name string, content []byte) string {
		must(b, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		return filepath.Join(dir, name)
	}
	writeJSON := func(name string, value any) string {
		text, err := json.Marshal(value)
		must(b, err)
		return write(name, text)
	}
	ca, err := pki.NewCA("bench")
	must(b, err)
	certificate, key, err := ca.Issue("controller", []string{pki.ControllerName})
	must(b, err)
	signing, err := x509.MarshalPKCS8PrivateKey(reconciletest.Key(b))
	must(b, err)
	signingKey := write("signing.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: signing}))
	config := writeJSON("controller.json", map[string]any{
		"mesh": "bench", "listen": []string{address}, "certificate": write("certificate.pem", certificate), "key": write("key.pem", key),
		"declarationKey": signingKey, "registryKey": signingKey,
		"database":    writeJSON("database.json", schema.Credential{URL: database.URL}),
		"broker":      writeJSON("broker.json", schema.Credential{URL: hosts.broker.URL, Fingerprint: hosts.broker.Fingerprint}),
		"brokerAdmin": writeJSON("admin.json", hosts.admin.Credential()),
	})

	c := &controller{b: b, program: p, database: database}
	c.pool, err = store.Open(b.Context(), database.URL+"&pg_stat_statements.track=none") // only the controller's queries count
	must(b, err)
	c.exec(`CREATE EXTENSION pg_stat_statements`)
	must(b, catalogue.Migrate(b.Context(), c.pool))
	args := []string{"serve", "--config", config, "--log-level", "warn"}
	if p.path == "" {
		c.cmd, c.profiler = newProfiledCommand(b, args)
	} else {
		c.cmd = exec.Command(p.path, args...)
	}
	c.cmd.Env = append(c.cmd.Environ(), "GOGC=", "GOMEMLIMIT=") // measure the program's own settings
	c.cmd.Stderr, c.cmd.SysProcAttr = &c.log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(b, c.cmd.Start())
	token := rand.Text()
	c.address = apiclient.ContextFile{Mesh: "bench", URL: "https://" + address, Fingerprint: pki.ChainFingerprint(certificate), Token: token}
	c.client = apiclient.New(c.address)
	testenv.Eventually(b, time.Minute, "the controller serves its API", func() bool {
		err = c.pool.Tx(b.Context(), func(tx pgx.Tx) error { return extension.PutOperator(b.Context(), tx, "anna", token) })
		if err == nil {
			_, err = api.NodeList.Do(b.Context(), c.client, api.None{})
		}
		return err == nil
	}, func() string { return fmt.Sprintln(err, c.log.String()) })
	// Once it reaches the broker, a controller creates the queues of all nodes in the background. It must find none, or the
	// broker would be busy with that while one of the controllers is measured.
	testenv.Eventually(b, time.Minute, "the controller consumes reports", func() bool {
		queue, err := hosts.conn.Inspect(b.Context(), bus.Reports)
		return err == nil && queue.Consumers > 0
	})
	return c
}

func (c *controller) stop() {
	c.client.Close()
	c.pool.Close()
	must(c.b, c.cmd.Process.Signal(syscall.SIGTERM))
	if err := c.cmd.Wait(); err != nil || c.b.Failed() {
		c.b.Errorf("%s: %v\n%s", c.program.name, err, c.log.String())
	}
	c.database.Stop()
}

func (c *controller) exec(sql string, args ...any) {
	c.b.Helper()
	_, err := c.pool.Exec(c.b.Context(), sql, args...)
	must(c.b, err)
}

func call[In, Out any](c *controller, method api.Call[In, Out], in In) Out {
	c.b.Helper()
	out, err := method.Do(c.b.Context(), c.client, in)
	must(c.b, err)
	return out
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
