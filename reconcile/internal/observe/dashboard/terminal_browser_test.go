package dashboard_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// pressKey replaces the character event, which chromedp would send even though the page has cancelled the key press.
func (b *browser) pressKey(key string, modifiers ...chromedp.Modifier) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(key, chromedp.KeyModifiers(modifiers...), func(event *input.DispatchKeyEventParams) {
		if event.Type == kb.KeyChar {
			event.Type = kb.KeyUp
		}
	}))
}

// typeLine types text and presses Enter.
func (b *browser) typeLine(text string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(text))
	b.pressKey(kb.Enter)
}

// awaitLastRow waits until the bottom row of the terminal contains text, and returns the number of rows.
func (b *browser) awaitLastRow(text string) int {
	b.t.Helper()
	testenv.Eventually(b.t, testenv.Timeout, fmt.Sprintf("the last row has %q", text), func() bool {
		return strings.Contains(evaluate[string](b, `document.querySelector("#terminal-rows > :last-child").textContent`), text)
	}, b.text)
	return evaluate[int](b, `document.getElementById("terminal-rows").childElementCount`)
}

func TestLongBrowserTerminalRunsViAndTop(t *testing.T) {
	m := newTerminalMesh(t)
	b := newBrowser(t, m.Handler())
	b.visit(newLink(m.Mesh, "ops", admin))
	b.follow("#confirm")
	b.visit("/modules/tools")
	b.follow(`.tabs a[href$="/terminal"]`)
	b.do(chromedp.SetValue(chromedp.ID("terminal-resource"), "shell"), chromedp.Focus(chromedp.ID("terminal-connect")), chromedp.KeyEvent(kb.Enter))
	b.await("Connected to shell on n1")
	b.await("/ #")

	t.Log("vi edits a file, and follows the window's size")
	b.typeLine("vi /notes")
	rows := b.awaitLastRow("/notes")
	b.typeLine("i" + markup)
	b.do(chromedp.KeyEvent("grüße"))
	b.pressKey(kb.Escape)
	b.awaitLastRow("- /notes [Modified] 2/2")
	b.pressKey(kb.ArrowUp)
	b.awaitLastRow("1/2")
	b.do(chromedp.EmulateViewport(desktopWidth, 1000))
	testenv.Eventually(t, testenv.Timeout, "vi uses the additional rows", func() bool { return b.awaitLastRow("/notes") > rows }, b.text)
	b.inspect("terminal-vi")
	b.typeLine(":wq")

	t.Log("markup stays text")
	b.await("/ # vi /notes")
	b.typeLine(`printf '\033[1;32m'; cat /notes; printf '\033[m\033]0;title\007'; ls /`)
	b.await(markup + "\ngrüße")
	if n := evaluate[int](b, `document.querySelectorAll("#terminal-view :not(div, span, textarea)").length`); n > 0 {
		t.Errorf("the terminal contains %d elements other than its own", n)
	}
	const green = `getComputedStyle([...document.querySelectorAll("#terminal-rows span")].find((s) => s.textContent === "grüße")).color`
	if got, want := evaluate[string](b, green), "rgb(79, 201, 143)"; got != want {
		t.Errorf("colour = %s, want %s", got, want)
	}

	t.Log("Tab completes, text can be pasted, and top runs until Ctrl-C")
	b.do(chromedp.KeyEvent("wc -l /not"))
	b.pressKey(kb.Tab)
	b.pressKey(kb.Enter)
	b.await("2 /notes")
	evaluate[bool](b, `{
		const clipboardData = new DataTransfer();
		clipboardData.setData("text/plain", "seq 100 200\ntop\n");
		document.activeElement.dispatchEvent(new ClipboardEvent("paste", { clipboardData, cancelable: true }));
	}`)
	b.await("Load average")
	b.await("sleep 3600")
	b.await("100\n101\n102") // in the history
	b.inspect("terminal-top")
	testenv.Eventually(t, testenv.Timeout, "the view shows the screen, not the history, after a resize", func() bool {
		return evaluate[bool](b, `{ const view = document.getElementById("terminal-view"); view.scrollHeight - view.scrollTop - view.clientHeight < 2 }`)
	})
	b.pressKey("c", chromedp.ModifierCtrl)
	testenv.Eventually(t, testenv.Timeout, "the prompt returns", func() bool {
		return strings.Contains(evaluate[string](b, `document.getElementById("terminal-rows").textContent`), "/ #")
	}, b.text)
	b.typeLine("echo $((6 * 7))nd")
	b.await("42nd")

	t.Log("the keyboard leaves the terminal")
	b.pressKey(kb.Tab, chromedp.ModifierShift)
	if inside := evaluate[bool](b, `document.getElementById("terminal-view").contains(document.activeElement)`); inside {
		t.Error("the focus is still in the terminal after Shift+Tab")
	}
	b.do(chromedp.Click(chromedp.ID("terminal-connect")))
	b.await("Disconnected.")

	t.Log("a console ends with the session")
	b.do(chromedp.SetValue(chromedp.ID("terminal-resource"), "guest"), chromedp.Click(chromedp.ID("terminal-connect")))
	b.await("stty rows")
	b.typeLine("root")
	b.await("guest login: root")
	reconciletest.Do(m.Mesh, api.SessionRevoke, api.SessionRevokeIn{Operator: "ops"})
	b.await("Your session has ended")
}
