package streams

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/command"
)

// guestTimeoutGrace is how long a guest has to report that its command timed out.
const guestTimeoutGrace = 10 * time.Second

// openGuest joins the stream to the agent of a VM. The host does not parse the traffic, because the guest is not trusted.
func (s *Server) openGuest(ctx context.Context, order command.Order, grant command.TunnelGrant) error {
	agent, err := s.dialAgent(ctx, grant.Resource)
	if err != nil {
		return err
	}
	if grant.Seconds > 0 {
		_ = agent.SetDeadline(time.Now().Add(time.Duration(grant.Seconds)*time.Second + guestTimeoutGrace))
	}
	if err := newGuestRequest(order.Kind, grant).Send(ctx, agent); err != nil {
		agent.Close()
		return command.Refuse(command.NotRunning, "%s: %v", grant.Resource, err)
	}
	if err := s.connect(ctx, order, grant, func(conn net.Conn) { join(s.ctx, conn, agent) }); err != nil {
		agent.Close()
		return err
	}
	return nil
}

func (s *Server) dialAgent(ctx context.Context, resource string) (agent net.Conn, _ error) {
	container, err := s.config.RunningContainer(ctx, resource)
	if err != nil {
		return nil, err
	}
	if !inNetworkOf(container, func() { agent, err = new(net.Dialer).DialContext(ctx, "unix", vm.AgentSocket) }) {
		return nil, fmt.Errorf("cannot reach the guest of %s: the host cannot enter its network without root", resource)
	}
	if err != nil {
		return nil, command.Refuse(command.NotRunning,
			"%s has no guest agent yet; if an earlier release built it, run mesh build %s and deploy it again", resource, vm.Module)
	}
	return agent, nil
}

// newGuestRequest selects by the command's kind, as [Server.newTarget] does.
func newGuestRequest(kind string, grant command.TunnelGrant) vm.Request {
	switch kind {
	case command.TunnelExec.Name:
		return vm.Request{Command: grant.Command, Dir: grant.Dir, Terminal: grant.Terminal, Seconds: grant.Seconds}
	case command.TunnelCopy.Name:
		c := grant.Copy
		return vm.Request{Copy: &vm.Copy{Path: c.Path, Upload: c.Upload, Overwrite: c.Overwrite, RestorePoint: c.RestorePoint}}
	}
	return vm.Request{Ports: grant.Ports}
}

// join copies in both directions until one of them or ctx ends, and closes both connections.
func join(ctx context.Context, a, b net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, ends := range [][2]net.Conn{{a, b}, {b, a}} {
		go func() {
			_, _ = io.Copy(ends[0], ends[1]) // the client detects a missing result
			cancel()
		}()
	}
	<-ctx.Done()
	a.Close()
	b.Close()
}
