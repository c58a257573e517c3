package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/coreos/go-systemd/v22/dbus"
)

// Runs reports whether pid 1 is systemd and this process can control it. It returns false in a container, in
// a separate mount namespace, or without root.
func Runs() bool {
	name, _ := os.ReadFile("/proc/1/comm")
	initNamespace, err := os.Readlink("/proc/1/ns/mnt")
	ownNamespace, _ := os.Readlink("/proc/self/ns/mnt")
	return err == nil && initNamespace == ownNamespace && string(name) == "systemd\n"
}

// Restart restarts a unit, and waits until it has started.
func Restart(ctx context.Context, unit string) error {
	return withConnection(ctx, "restart "+unit, func(ctx context.Context, conn *dbus.Conn) error {
		return runJob(ctx, func(done chan<- string) (int, error) {
			return conn.RestartUnitContext(ctx, unit, "replace", done)
		})
	})
}

// withConnection calls fn with a connection to systemd. operation describes the call in errors.
func withConnection(ctx context.Context, operation string, fn func(context.Context, *dbus.Conn) error) error {
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err == nil {
		defer conn.Close()
		err = fn(ctx, conn)
	}
	if err != nil {
		return fmt.Errorf("systemd: %s: %w", operation, err)
	}
	return nil
}

// runJob starts a systemd job and waits for it to finish.
func runJob(ctx context.Context, start func(done chan<- string) (int, error)) error {
	done := make(chan string, 1)
	if _, err := start(done); err != nil {
		return err
	}
	select {
	case result := <-done:
		if result != "done" {
			return errors.New(result)
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
