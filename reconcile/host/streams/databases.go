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
	database := grant.Database
	if database == nil {
		return command.Refuse(command.Malformed, "the stream's grant names no database")
	}
	target := stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
		return 0, streamError(run(ctx, *database, stdio))
	}}
	if database.Operation == command.DatabaseConnect {
		// Connect as the module does. Within its container, a server may accept loopback connections without a password.
		target.Ports = []uint16{database.Port}
		target.Dial = func(ctx context.Context, port uint16) (*net.TCPConn, error) {
			conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", net.JoinHostPort(database.Host, strconv.Itoa(int(port))))
			if err != nil {
				return nil, streamError(err)
			}
			return conn.(*net.TCPConn), nil
		}
	}
	return s.serve(ctx, order, grant, target)
}
