package firewall

import "testing"

func FuzzParseSource(f *testing.F) {
	for text, want := range map[string]string{
		"192.0.2.7": "192.0.2.7", "::ffff:192.0.2.7": "192.0.2.7", "2001:DB8::/64": "2001:db8::/64", "0.0.0.0/0": "0.0.0.0/0",
		"192.0.2.7/24": "", "0.0.0.0": "", "fe80::1%eth0": "", "::ffff:192.0.2.0/120": "", "example.org": "", "192.0.2.7:5432": "",
	} {
		f.Add(text)
		if network, err := ParseSource(text); (err == nil) != (want != "") || (err == nil && FormatSource(network) != want) {
			f.Errorf("ParseSource(%q) = %v, %v; want %q", text, network, err, want)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		network, err := ParseSource(text)
		if err != nil {
			return
		}
		if again, err := ParseSource(FormatSource(network)); again != network {
			t.Errorf("%q is printed as %s, which parses as %v, %v", text, FormatSource(network), again, err)
		}
	})
}
