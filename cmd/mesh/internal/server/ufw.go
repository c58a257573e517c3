package server

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// PortsClosedByUFW returns the ports that a default-deny ufw has no rule for. A port with any rule is the operator's decision.
func (s *Server) PortsClosedByUFW(ctx context.Context, ports ...string) ([]string, error) {
	var status strings.Builder
	if err := s.Host.Run(ctx, nil, &status, s.Log, "LC_ALL=C ufw status verbose 2>/dev/null || true"); err != nil {
		return nil, fmt.Errorf("read ufw's rules: %w", err)
	}
	return portsWithoutRule(status.String(), ports), nil
}

var deniesIncoming = regexp.MustCompile(`(?m)^Default: (deny|reject) `)

func portsWithoutRule(status string, ports []string) []string {
	if !deniesIncoming.MatchString(status) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(ports), func(port string) bool {
		return regexp.MustCompile(`(?m)(^|[ ,])` + regexp.QuoteMeta(port) + `([ ,]|/tcp).* IN `).MatchString(status)
	})
}

// AllowInUFW opens TCP ports to all addresses.
func (s *Server) AllowInUFW(ctx context.Context, ports []string) error {
	if err := s.run(ctx, nil, `for port; do ufw allow "$port/tcp"; done`, ports...); err != nil {
		return fmt.Errorf("open ports in ufw: %w", err)
	}
	return nil
}
