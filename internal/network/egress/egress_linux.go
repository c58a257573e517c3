package egress

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"
)

const dialTimeout = 10 * time.Second

// Dial opens a connection that passes the block.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout, Control: markSocket}
	return dialer.DialContext(ctx, network, address)
}

func markSocket(_, _ string, conn syscall.RawConn) error {
	var markErr error
	err := conn.Control(func(fd uintptr) { markErr = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_MARK, Mark) })
	return errors.Join(err, markErr)
}

// Exempt makes a command's connections pass the block.
func Exempt(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(os.Getuid()), Gid: Group, NoSetGroups: true}}
}
