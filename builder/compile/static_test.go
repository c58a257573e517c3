package compile

import (
	"strings"
	"testing"
)

func TestHasHashedName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		committed, want bool
		names           string
	}{
		{false, true, "assets/index-Bxyzab-_.js assets/logo-CTa9q1Zk.svg main-5INURTSO.js _next/static/css/a.css static/js/main.3f2a9c1d.chunk.js"},
		{false, false, "index.html post-1a2b3c4d.html assets/main-critical.css og/my-Post2024.png _nuxt/builds/latest.json sw.js"},
		{true, true, "app.3f2a9c1d.css assets/index-CTa9q1Zk.js"},
		{true, false, "report-20240101.pdf assets/Roboto-SemiBold.woff2 assets/ui-DatePick.js assets/photo-DSC01234.jpg jquery-3.7.1.min.js"},
	} {
		for name := range strings.FieldsSeq(c.names) {
			if got := hasHashedName(name, c.committed); got != c.want {
				t.Errorf("hasHashedName(%s, committed %t) = %t, want %t", name, c.committed, got, c.want)
			}
		}
	}
}

func TestFindSiteOutput(t *testing.T) {
	t.Parallel()
	pagesIn := func(dirs string) sourceFiles {
		files := sourceFiles{}
		for dir := range strings.FieldsSeq(dirs) {
			files.addFile(dir+"/index.html", "")
		}
		return files
	}
	for _, c := range []struct{ committed, written, configured, want string }{
		{"public", "build", "", "build"},
		{"dist", "public", "", "public"},
		{"dist", "", "", "dist"},
		{"", "dist/shop/browser", "", "dist/shop/browser"},
		{"", "docs/.vitepress/dist", "", "docs/.vitepress/dist"},
		{"public", "www", "", ""},
		{"public", "www", "www", "www"},
		{"", "dist", "www", ""},
	} {
		got, err := findSiteOutput(pagesIn(c.committed+" "+c.written), pagesIn(c.committed), c.configured)
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: output = %q, %v", c, got, err)
		}
	}
}
