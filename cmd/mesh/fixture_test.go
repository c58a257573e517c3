package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const repository = reconciletest.Repository

var (
	digest = reconciletest.Digest
	hex40  = reconciletest.Hex40
)

// operator runs CLI commands with its own context file.
type operator struct {
	t       testing.TB
	file    apiclient.ContextFile
	context string // path of the context file
}

// newOperator serves handler over HTTPS on loopback and returns an operator whose context file points to it.
func newOperator(t testing.TB, handler http.Handler) *operator {
	t.Helper()
	return newControllerEndpoint(t, "127.0.0.1").serve(handler)
}

// controllerEndpoint is the listener and certificate of a test controller.
type controllerEndpoint struct {
	t                testing.TB
	listener         net.Listener
	authority        *pki.CA
	certificate, key []byte
}

func newControllerEndpoint(t testing.TB, host string) *controllerEndpoint {
	t.Helper()
	f := &controllerEndpoint{t: t}
	var err error
	if f.authority, err = pki.NewCA("lab"); err != nil {
		t.Fatal(err)
	}
	if f.certificate, f.key, err = f.authority.Issue("controller", []string{pki.ControllerName}); err != nil {
		t.Fatal(err)
	}
	if f.listener, err = net.Listen("tcp", net.JoinHostPort(host, "0")); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *controllerEndpoint) serve(handler http.Handler) *operator {
	f.t.Helper()
	server := httptest.NewUnstartedServer(handler)
	_ = server.Listener.Close()
	server.Listener = f.listener
	var err error
	if server.TLS, err = pki.ServerConfig(f.certificate, f.key); err != nil {
		f.t.Fatal(err)
	}
	server.StartTLS()
	f.t.Cleanup(server.Close)
	o := &operator{t: f.t, context: filepath.Join(f.t.TempDir(), "context.json"), file: apiclient.ContextFile{
		Mesh: "lab", URL: server.URL, Fingerprint: pki.Fingerprint(f.authority.Cert), Token: rand.Text(),
	}}
	o.saveContext(o.file)
	return o
}

// saveContext writes the context file.
func (o *operator) saveContext(file apiclient.ContextFile) {
	o.t.Helper()
	text, err := json.Marshal(file)
	if err == nil {
		err = os.WriteFile(o.context, text, 0o600)
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

// mesh is a controller with a real database and broker, and an operator with all permissions.
type mesh struct {
	*reconciletest.Mesh
	*operator
}

func newMesh(t testing.TB, changes ...func(*reconcile.Config)) *mesh {
	t.Helper()
	m := reconciletest.New(t, changes...)
	reconciletest.Until(t, "the controller is ready", m.Host.Ready)
	o := newOperator(t, m.Handler())
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", o.file.Token) })
	if _, err := m.Pool.Exec(t.Context(), pollAtOnceSQL); err != nil {
		t.Fatal(err)
	}
	return &mesh{m, o}
}

// pollAtOnceSQL completes each refresh of a fake repository, which no catalogue polls.
const pollAtOnceSQL = `
CREATE FUNCTION catalogue.poll_at_once() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.last_checked = NEW.refresh_requested; RETURN NEW; END $$;
CREATE TRIGGER poll_at_once BEFORE UPDATE OF refresh_requested ON catalogue.repositories
FOR EACH ROW WHEN (NEW.url LIKE 'https://forge.example/%') EXECUTE FUNCTION catalogue.poll_at_once()`

// result is a command's output and exit code.
type result struct {
	t              testing.TB
	command        string
	code           int
	stdout, stderr string
}

// run runs a command without a terminal.
func (o *operator) run(args ...string) result {
	o.t.Helper()
	return o.runWithInput(o.t.Context(), "", nil, args...)
}

// runUntil repeats a command until done accepts its result. It is for commands with a short --timeout, which on a busy
// machine can expire before the step under test.
func (o *operator) runUntil(done func(result) bool, args ...string) (last result) {
	o.t.Helper()
	testenv.Eventually(o.t, testenv.Timeout, "mesh "+strings.Join(args, " ")+" has the expected output", func() bool {
		last = o.run(args...)
		return done(last)
	}, func() string { return last.stdout + last.stderr })
	return last
}

// runWithInput runs a command with the given input. If stderrCopy is not nil, it also receives standard error.
func (o *operator) runWithInput(ctx context.Context, stdin string, stderrCopy io.Writer, args ...string) result {
	o.t.Helper()
	var stdout, stderr bytes.Buffer
	stderrWriter := io.Writer(&stderr)
	if stderrCopy != nil {
		stderrWriter = io.MultiWriter(&stderr, stderrCopy)
	}
	code := run(ctx, args, strings.NewReader(stdin), &stdout, stderrWriter, o.getenv)
	return result{t: o.t, command: "mesh " + strings.Join(args, " "), code: code, stdout: stdout.String(), stderr: stderr.String()}
}

// runWithStdout runs a command and streams its output to stdout, so that the test can read it before the
// command exits.
func (o *operator) runWithStdout(ctx context.Context, stdout io.Writer, args ...string) result {
	var stderr bytes.Buffer
	code := run(ctx, args, strings.NewReader(""), stdout, &stderr, o.getenv)
	return result{t: o.t, command: "mesh " + strings.Join(args, " "), code: code, stderr: stderr.String()}
}

func (o *operator) getenv(name string) string {
	if name == "MESH_CONTEXT" {
		return o.context
	}
	return ""
}

// wantExit checks the exit code.
func (r result) wantExit(want int) result {
	r.t.Helper()
	if r.code != want {
		r.t.Fatalf("%s: exit code %d, want %d\n%s\n%s", r.command, r.code, want, r.stdout, r.stderr)
	}
	return r
}

// wantStdout checks that standard output contains each string.
func (r result) wantStdout(words ...string) result {
	r.t.Helper()
	return r.wantContains("stdout", r.stdout, words)
}

// wantStderr checks that standard error contains each string.
func (r result) wantStderr(words ...string) result {
	r.t.Helper()
	return r.wantContains("stderr", r.stderr, words)
}

func (r result) wantContains(stream, text string, words []string) result {
	r.t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			r.t.Errorf("%s: %s does not contain %q:\n%s", r.command, stream, word, text)
		}
	}
	return r
}

// hasLine reports whether one line of standard output contains all the words.
func (r result) hasLine(words ...string) bool {
	for line := range strings.Lines(r.stdout) {
		if !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) }) {
			return true
		}
	}
	return false
}

// countLines counts the lines of standard output that start with prefix.
func (r result) countLines(prefix string) int {
	count := 0
	for line := range strings.Lines(r.stdout) {
		if strings.HasPrefix(line, prefix) {
			count++
		}
	}
	return count
}

// decodeOutput decodes standard output as one JSON value.
func decodeOutput[T any](r result) T {
	r.t.Helper()
	var value T
	if err := json.Unmarshal([]byte(r.stdout), &value); err != nil {
		r.t.Fatalf("%s: %v:\n%s", r.command, err, r.stdout)
	}
	return value
}

// startFakeHost simulates mesh-host on node n. It passes each received declaration to the apply callback and
// reports the outcome. The callback returns "" for success, or the cause of the failure.
func startFakeHost(n *reconciletest.Machine, apply func(schema.Declaration) string) {
	var applied int64
	n.Listen(func(d schema.Declaration) {
		n.Report(func(r *schema.Report) {
			if r.Cause = apply(d); r.Cause != "" {
				r.Seen, r.Applied, r.Outcome = d.Generation, applied, "failed"
				if resource, message, found := strings.Cut(r.Cause, ": "); found && strings.Contains(resource, "/") {
					reconciletest.Failed(r, r.Outcome, resource, message, schema.Fault{})
				}
				return
			}
			reconciletest.Applied(r, d)
			applied = r.Applied
		})
	})
}

func applySucceeds(schema.Declaration) string { return "" }

// builtResult returns a successful build of a module with one container.
func builtResult(module, version string, change func(*schema.Manifest)) schema.Result {
	return reconciletest.Result(reconciletest.Manifest(module, version, func(m *schema.Manifest) {
		reconciletest.Current(m)
		if change != nil {
			change(m)
		}
	}))
}

func newFailedBuildResult(module, version, message string) schema.Result {
	r := builtResult(module, version, nil)
	r.Outcome, r.Digest, r.Manifest = schema.OutcomeFailed, "", nil
	r.Error = &schema.BuildError{Reason: "ToolchainFailed", Message: message, Remedy: "correct it and commit"}
	return r
}

// startFakeBuilder completes each job with the result that build returns for its module.
func (m *mesh) startFakeBuilder(node string, build func(module string) schema.Result) {
	m.t.Helper()
	m.Builder(node, func(work reconciletest.Work) *schema.Result {
		work.Say(schema.PhaseClone, "")
		work.Say(schema.PhaseClone, "cloning "+work.Path)
		r := build(strings.TrimPrefix(cmp.Or(work.Path, work.Repository), "modules/"))
		return &r
	})
	m.AwaitReader(bus.Builds)
}
