package host

import "testing"

func TestVMIsRecreatedOnceForEachNewKey(t *testing.T) {
	t.Parallel()
	const definition = "sha256:abc"
	first := trustRecord{First: "sha256:1", Present: "sha256:1"}
	second := trustRecord{First: "sha256:1", Present: "sha256:2"}
	third := trustRecord{First: "sha256:1", Present: "sha256:3"}
	if got := first.vmSpec(definition); got != definition {
		t.Errorf("with the first key, the hash = %s, want %s as in earlier releases", got, definition)
	}
	released := second.vmSpec(definition)
	if released == definition || second.vmSpec(released) != released {
		t.Errorf("with a new key, the hash = %s and then %s, want one new value", released, second.vmSpec(released))
	}
	if got := third.vmSpec(released); got == released || got != third.vmSpec(definition) {
		t.Errorf("with a third key, the hash = %s, want %s", got, third.vmSpec(definition))
	}
}
