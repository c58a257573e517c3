package server

import (
	"context"
	"fmt"
	"strings"
)

// PortsClosedByUFW returns the ports that a default-deny ufw has no rule for. A port with any rule is the operator's decision.
func (s *Server) PortsClosedByUFW(ctx context.Context, ports ...string) ([]string, error) {
	const script = `status=$(LC_ALL=C ufw status verbose 2>/dev/null) || exit 0
echo "$status" | grep -Eq '^Default: (deny|reject) ' || exit 0
value closed "$(for port; do echo "$status" | grep -Eq "(^|[ ,])$port([ ,]|/tcp)" || echo "$port"; done)"`
	values, err := s.Host.Values(ctx, s.Log, script, ports...)
	if err != nil {
		return nil, fmt.Errorf("read ufw's rules: %w", err)
	}
	return strings.Fields(values["closed"]), nil
}

// AllowInUFW opens TCP ports to all addresses.
func (s *Server) AllowInUFW(ctx context.Context, ports []string) error {
	if err := s.run(ctx, nil, `for port; do ufw allow "$port/tcp"; done`, ports...); err != nil {
		return fmt.Errorf("open ports in ufw: %w", err)
	}
	return nil
}
