package repair

import "testing"

func TestRepairChoosesOnlyAnAddressOfTheSameKind(t *testing.T) {
	t.Parallel()
	for change, want := range map[[2]string]bool{
		{"203.0.113.5", "198.51.100.9"}: true, {"10.0.0.5", "10.0.3.9"}: true, {"10.0.0.5", "203.0.113.5"}: false,
		{"100.90.0.1", "203.0.113.5"}: false, {"172.17.0.1", "192.168.1.2"}: false, {"203.0.113.5", ""}: false,
	} {
		if got := isLikelySuccessor(change[0], change[1]); got != want {
			t.Errorf("from %s to %q = %t, want %t", change[0], change[1], got, want)
		}
	}
}
