//go:build !linux

package egress

import (
	"context"
	"net"
	"os/exec"
)

// Dial opens an ordinary connection, because only Linux has the block.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Exempt does nothing, because only Linux has the block.
func Exempt(*exec.Cmd) {}
