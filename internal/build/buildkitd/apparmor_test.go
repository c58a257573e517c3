package buildkitd

import (
	"testing"
	"testing/fstest"
)

func TestAppArmorProfileIsSetOnlyIfLoaded(t *testing.T) {
	t.Setenv("container", "")
	for loaded, want := range map[string]string{
		"": "", "my-docker-default (enforce)\n": "", "/usr/bin/man (enforce)\ndocker-default (enforce)\n": dockerProfile,
	} {
		root := fstest.MapFS{"sys/kernel/security/apparmor/profiles": {Data: []byte(loaded)}}
		if got := appArmorProfile(root); got != "" {
			t.Errorf("profile without the parser = %q, want none", got)
		}
		root["sbin/apparmor_parser"] = &fstest.MapFile{}
		if got := appArmorProfile(root); got != want {
			t.Errorf("profile with %q = %q, want %q", loaded, got, want)
		}
	}
}
