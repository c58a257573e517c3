package streams

import (
	"context"
	"net"
	"strconv"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/command"
)

// OpenDatabase handles [command.TunnelDatabase]. The stream's program is run.
func (s *Server) OpenDatabase(ctx context.Context, order command.Order, run func(context.Context, command.DatabaseGrant, stream.Stdio) error) error {
	grant, err := s.openGrant(order.Payload)
	if err != nil {
		return command.Refuse(command.Malformed, "open the stream's grant: %v", err)
	}
	if grant.Past != nil {
		return s.openPastDatabase(ctx, order, grant)
	}
	database := grant.Database
	if database == nil {
		return command.Refuse(command.Malformed, "the stream's grant names no database")
	}
	target := stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
		return 0, streamError(run(ctx, *database, stdio))
	}}
	if database.Operation == command.DatabaseConnect {
		target.Ports = []uint16{database.Port}
		target.Dial = func(ctx context.Context, _ uint16) (*net.TCPConn, error) {
			conn, err := dialDatabase(ctx, *database)
			return conn, streamError(err)
		}
	}
	return s.serve(ctx, order, grant, target)
}

// dialDatabase connects as the module does. Within its container, a server may accept loopback connections without a password.
func dialDatabase(ctx context.Context, database command.DatabaseGrant) (*net.TCPConn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", net.JoinHostPort(database.Host, strconv.Itoa(int(database.Port))))
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}
