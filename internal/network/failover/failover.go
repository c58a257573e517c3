package failover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// headStart is how long a connection attempt runs alone before the next address is tried as well.
const headStart = 500 * time.Millisecond

// Addresses returns first, followed by the other addresses in the space-separated list.
func Addresses(first, list string) []string {
	addresses := []string{first}
	for address := range strings.FieldsSeq(list) {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// CheckAddresses returns an error for the first address that is not a host:port.
func CheckAddresses(addresses []string) error {
	for _, address := range addresses {
		if !isHostPort(address) {
			return fmt.Errorf("address %q must have the form host:port", address)
		}
	}
	return nil
}

var hostName = regexp.MustCompile(`^[\w.-]{1,253}$`)

func isHostPort(address string) bool {
	host, port, _ := net.SplitHostPort(address)
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number > 0 && address == net.JoinHostPort(host, port) && (hostName.MatchString(host) || net.ParseIP(host) != nil)
}

// A Cursor records which address to try first. The zero value selects the first one. It is safe for concurrent use.
type Cursor struct{ index atomic.Uint32 }

// Advance moves to the next address. Call it when a server accepts connections but cannot serve requests.
func (c *Cursor) Advance() { c.index.Add(1) }

// Connect returns the first connection that succeeds, and moves the cursor to its address. It starts at the cursor, and
// adds the next address whenever an attempt fails or has had its head start, so a dead server costs no timeout.
//
// The context passed to connect is cancelled when Connect returns, and must not affect an established connection.
func Connect[C io.Closer](ctx context.Context, cursor *Cursor, addresses []string, connect func(context.Context, string) (C, error)) (C, error) {
	if len(addresses) == 1 {
		return connect(ctx, addresses[0])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		index int
		conn  C
		err   error
	}
	attempts, returned := make(chan attempt), make(chan struct{})
	defer close(returned)
	try := func(index int) {
		conn, err := connect(ctx, addresses[index])
		select {
		case attempts <- attempt{index, conn, err}:
		case <-returned:
			if err == nil {
				conn.Close()
			}
		}
	}
	first := int(cursor.index.Load() % uint32(len(addresses)))
	var failures allFailed
	for started := 0; len(failures) < len(addresses); {
		var next <-chan time.Time
		if started < len(addresses) {
			go try((first + started) % len(addresses))
			started++
			next = time.After(headStart)
		}
		select {
		case <-next:
		case a := <-attempts:
			if a.err == nil {
				cursor.index.Store(uint32(a.index))
				return a.conn, nil
			}
			failures = append(failures, fmt.Errorf("%s: %w", addresses[a.index], a.err))
		}
	}
	var none C
	return none, failures
}

// allFailed is like [errors.Join], but prints on one line.
type allFailed []error

func (e allFailed) Error() string   { return strings.ReplaceAll(errors.Join(e...).Error(), "\n", "; ") }
func (e allFailed) Unwrap() []error { return e }
