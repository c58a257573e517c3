package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// checkCommands runs the commands of health checks until they exit or time out, even if the caller stops waiting. A
// newer declaration interrupts the callers, and must not kill a process in a container that serves.
type checkCommands struct {
	mu      sync.Mutex
	running map[string]*checkCommand
}

type checkCommand struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed
}

// run starts command, unless one with the same key is still running, and waits for the result until ctx is done.
func (c *checkCommands) run(ctx context.Context, key string, timeout time.Duration, command func(context.Context) error) error {
	c.mu.Lock()
	if err := ctx.Err(); err != nil {
		c.mu.Unlock()
		return err
	}
	current := c.running[key]
	if current == nil {
		current = c.start(context.WithoutCancel(ctx), key, timeout, command)
	}
	c.mu.Unlock()
	select {
	case <-current.done:
		return current.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// start runs command in the background. The caller holds c.mu.
func (c *checkCommands) start(ctx context.Context, key string, timeout time.Duration, command func(context.Context) error) *checkCommand {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	started := &checkCommand{cancel: cancel, done: make(chan struct{})}
	if c.running == nil {
		c.running = map[string]*checkCommand{}
	}
	c.running[key] = started
	go func() {
		defer close(started.done)
		defer cancel()
		started.err = command(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.running, key)
	}()
	return started
}

// stop kills the running commands, whose timeouts nothing would enforce once the host has exited.
func (c *checkCommands) stop() {
	c.mu.Lock()
	running := slices.Collect(maps.Values(c.running))
	c.mu.Unlock()
	for _, command := range running {
		command.cancel()
	}
	for _, command := range running {
		<-command.done
	}
}
