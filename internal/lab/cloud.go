package lab

import (
	"context"
	"fmt"
	"os"
	"strings"
)

// natFile holds the private address of a machine behind NAT. machine.sh reads it at boot.
const natFile = "/etc/lab-nat"

// PutBehindNAT reboots the machine behind 1:1 NAT, as on AWS or Google Cloud. [Machine.Address] becomes its public
// address, which is on none of its interfaces. No other machine can reach its [Machine.LocalAddress]. Call it before
// Mesh is installed, and before anything is mounted on the machine.
func (m *Machine) PutBehindNAT(ctx context.Context) error {
	if m.initPID() == 0 {
		return m.notRunningError()
	}
	if err := os.WriteFile(m.Path(natFile), fmt.Appendf(nil, "10.79.%d.5\n", m.host), 0o600); err != nil {
		return err
	}
	if err := m.Kill(); err != nil {
		return err
	}
	return m.Start(ctx)
}

// LocalAddress returns the address on a running machine's interface. It differs from [Machine.Address] only behind NAT.
func (m *Machine) LocalAddress() string {
	if private, err := os.ReadFile(m.Path(natFile)); err == nil {
		return strings.TrimSpace(string(private))
	}
	return m.Address
}

func (m *Machine) publicAddressFlag() []string {
	if m.LocalAddress() == m.Address {
		return nil
	}
	return []string{"--public-address", m.Address}
}

// EnableUFW installs ufw on the machine, and has it deny incoming connections except to ports 22, 80 and 443, also
// after a reboot. It needs the package that scripts/deps downloads.
func (m *Machine) EnableUFW(ctx context.Context) error {
	const script = `command -v ufw || DEBIAN_FRONTEND=noninteractive dpkg --install --force-breaks /var/cache/mesh-lab/ufw_*.deb
ufw --force reset; ufw default deny incoming; ufw allow 22/tcp; ufw allow 80,443/tcp; ufw --force enable; : >/etc/lab-ufw`
	if out, err := m.Command(ctx, "sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("enable ufw on machine %s, after scripts/deps has downloaded it: %w\n%s", m.Name, err, out)
	}
	return nil
}

// AddIPv6 gives a running machine an IPv6 address until its next boot, and returns it. Other machines of the lab that have one can
// reach it. Behind NAT, the router translates it as it does [Machine.Address].
func (m *Machine) AddIPv6(ctx context.Context) (string, error) {
	const script = `if [ ! -e /etc/lab-nat ]; then exec ip address add $0/64 dev eth0 nodad; fi
ip netns exec nat sh -ec "
  ip address add $0/64 dev eth0 nodad; ip address add $1::1/64 dev inside nodad
  sysctl -qw net.ipv6.conf.all.forwarding=1
  ip6tables -t nat -A PREROUTING -d $0 ! -p ipv6-icmp -j DNAT --to-destination $1::5
  ip6tables -t nat -A POSTROUTING -o eth0 -s $1::5 -j SNAT --to-source $0"
ip address add $1::5/64 dev eth0 nodad
ip route add fd77::/64 via $1::1`
	public := fmt.Sprintf("fd77::%d", m.host)
	if out, err := m.Command(ctx, "sh", "-ec", script, public, fmt.Sprintf("fd79:%d", m.host)).CombinedOutput(); err != nil {
		return "", fmt.Errorf("add an IPv6 address to machine %s: %w\n%s", m.Name, err, out)
	}
	return public, nil
}
