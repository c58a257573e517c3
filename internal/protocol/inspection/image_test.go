package inspection

import "testing"

func TestImageWithoutTagMeansLatest(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"": "", "nginx": "nginx:latest", "nginx:1.27": "nginx:1.27", "nginx@sha256:ab": "nginx@sha256:ab",
		"images.example.org:5000/shop": "images.example.org:5000/shop:latest",
	} {
		if got := TaggedImage(name); got != want {
			t.Errorf("TaggedImage(%q) = %q, want %q", name, got, want)
		}
	}
}
