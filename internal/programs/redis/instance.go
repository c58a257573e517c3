package redis

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

const (
	startPollInterval = 20 * time.Millisecond
	restartDelay      = 500 * time.Millisecond
	startTimeout      = 10 * time.Second // until the socket exists, which is before the data is loaded
	stopTimeout       = 20 * time.Second
)

// permissions denies the administrative commands, which reach files and the network, except those that only read.
var permissions = strings.Fields("~* &* +@all -@admin -migrate +config|get +client|list +slowlog +monitor")

// instance is the supervised server of one database.
type instance struct {
	database
	cancel context.CancelFunc
	done   chan struct{}
}

func startInstance(d database, maxMemory int, log *slog.Logger) *instance {
	ctx, cancel := context.WithCancel(context.Background())
	i := &instance{d, cancel, make(chan struct{})}
	go func() {
		defer close(i.done)
		for again := true; again; again = backoff.Sleep(ctx, restartDelay) {
			if err := i.run(ctx, maxMemory); err != nil && ctx.Err() == nil {
				log.Error("the server failed", "database", d.name, "error", err)
			}
		}
	}()
	return i
}

func (i *instance) stop() {
	i.cancel()
	<-i.done
}

// config disables the default user, but leaves its permissions: Redis replays the transactions of its append-only file as that user.
func (i *instance) config(maxMemory int) string {
	return fmt.Sprintf(`port 0
unixsocket %q
dir %q
appendonly yes
appendfsync always
save ""
maxmemory %dmb
loglevel warning
user default off ~* &* +@all
user %s on #%x ~* &* +@all
`, i.socket(), i.path("live"), maxMemory, adminUser, sha256.Sum256([]byte(i.Password)))
}

// run starts the server, and waits until it has exited.
func (i *instance) run(ctx context.Context, maxMemory int) error {
	start, err := provider.Lock(i.path(startLock))
	if err != nil {
		return err
	}
	defer start.Close()
	running, err := provider.Lock(i.path(runningLock))
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "redis-server", "-")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(i.config(maxMemory)), os.Stderr, os.Stderr
	cmd.Dir, cmd.SysProcAttr, cmd.ExtraFiles = "/", provider.AsUser(i.UID), []*os.File{running}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, stopTimeout
	if err = i.createPrivateDirectory(filepath.Dir(i.socket())); err == nil {
		err = cmd.Start()
	}
	if running.Close(); err != nil {
		return err
	}
	alive, exited := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() { result <- cmd.Wait(); exited() }()
	_ = i.awaitSocket(alive) // if the server fails to start, its exit code is the error
	start.Close()
	return <-result
}

func (i *instance) awaitSocket(ctx context.Context) error {
	for {
		conn, err := i.dial(ctx)
		if err == nil {
			return conn.Close()
		}
		if !backoff.Sleep(ctx, startPollInterval) {
			return errors.New("the server of database " + i.name + " is not running; see mesh logs mesh-redis")
		}
	}
}

// prepareLogin enables a user and the keyspace events. A server forgets both when it stops, so each new connection does this.
func (i *instance) prepareLogin(ctx context.Context, user, password, keyspaceEvents string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := i.awaitSocket(ctx); err != nil {
		return err
	}
	return i.administer(ctx, func(admin adminConn) error {
		if _, err := admin.do("CONFIG", "SET", "notify-keyspace-events", keyspaceEvents); err != nil {
			return err
		}
		_, err := admin.do(append([]string{"ACL", "SETUSER", user, "reset", "on", ">" + password}, permissions...)...)
		return err
	})
}
