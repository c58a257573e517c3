package testenv_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func TestDatabasesAreSeparate(t *testing.T) {
	t.Parallel()
	first, second := testenv.Database(t), testenv.Database(t)
	if first == second {
		t.Fatalf("both databases have the URL %s", first)
	}
	for _, url := range []string{first, second} {
		conn, err := pgx.Connect(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		if _, err := conn.Exec(t.Context(), "CREATE TABLE probe (id int)"); err != nil {
			t.Errorf("a fresh database is not empty: %v", err)
		}
	}
}

func TestGitIsServedReadOnly(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("a/b.txt", "hello")
	commit := repo.Commit("first")
	out, err := exec.CommandContext(t.Context(), "git", "ls-remote", repo.URL(), "refs/heads/main").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), commit) {
		t.Errorf("ls-remote: %v, %s, want %s", err, out, commit)
	}
	clone := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "git", "clone", "--quiet", repo.URL(), clone).CombinedOutput(); err != nil {
		t.Fatalf("clone: %v: %s", err, out)
	}
	push := exec.CommandContext(t.Context(), "git", "-C", clone, "push", "origin", "main:other")
	if out, err := push.CombinedOutput(); err == nil {
		t.Errorf("a push over HTTP was accepted: %s", out)
	}
}

// startServersAndHang runs in the process that TestLongServersDoNotOutliveTheTests kills.
func startServersAndHang(t *testing.T) {
	fmt.Println("database", testenv.Database(t))
	fmt.Println("broker", testenv.Broker(t).URL)
	fmt.Println("ready")
	select {}
}

func TestLongServersDoNotOutliveTheTests(t *testing.T) {
	if os.Getenv("TESTENV_DIE") != "" {
		startServersAndHang(t)
	}
	testenv.SkipShort(t)
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), "TESTENV_DIE=1")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	addresses := map[string]string{}
	for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() != "ready"; {
		if server, address, ok := strings.Cut(lines.Text(), " "); ok && (server == "database" || server == "broker") {
			u, err := url.Parse(address)
			if err != nil {
				t.Fatal(err)
			}
			addresses[server] = u.Host
		}
	}
	if err := cmd.Process.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // an error is expected, because the process was killed
	if len(addresses) != 2 {
		t.Fatalf("the servers did not start: %v", addresses)
	}
	for server, address := range addresses {
		testenv.Eventually(t, testenv.Timeout, "the "+server+" stops", func() bool {
			conn, err := net.Dial("tcp", address)
			if err == nil {
				conn.Close()
			}
			return errors.Is(err, syscall.ECONNREFUSED)
		})
	}
}

func TestTemplateIsCopied(t *testing.T) {
	t.Parallel()
	prepared := 0
	template := testenv.Template{Prepare: func(ctx context.Context, url string) error {
		prepared++
		conn, err := pgx.Connect(ctx, url)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		_, err = conn.Exec(ctx, "CREATE TABLE things AS SELECT 7 AS id")
		return err
	}}
	for range 2 {
		conn, err := pgx.Connect(t.Context(), template.Database(t))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		var id int
		if err := conn.QueryRow(t.Context(), "DELETE FROM things RETURNING id").Scan(&id); err != nil || id != 7 {
			t.Errorf("id = %d, %v; want 7", id, err)
		}
	}
	if prepared != 1 {
		t.Errorf("Prepare ran %d times, want 1", prepared)
	}
}

func TestEngineReturnsUnixAddress(t *testing.T) {
	t.Parallel()
	if address := testenv.Engine(t); !strings.HasPrefix(address, "unix://") {
		t.Errorf("address = %q, want a unix:// address", address)
	}
}
