//go:build proof

package browser

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

const (
	repository = "../.."
	sitePrefix = "/redlatch/" // GitHub Pages serves a project below its name
	desktop    = 1440         // wide enough for both of the theme's sidebars

	// The search dialog is in a shadow tree.
	searchDialog  = `[...document.body.children].find(e => e.shadowRoot).shadowRoot`
	searchResults = `[...` + searchDialog + `.querySelectorAll("ol a")]`
)

// copyManual returns a copy of the working tree, in which a test can build the site.
func copyManual(t *testing.T) string {
	tree := t.TempDir()
	names, err := exec.Command("git", "-C", repository, "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	check(t, err)
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		data, err := os.ReadFile(filepath.Join(repository, name))
		check(t, err)
		check(t, os.MkdirAll(filepath.Join(tree, filepath.Dir(name)), 0o700))
		check(t, os.WriteFile(filepath.Join(tree, name), data, 0o600))
	}
	return tree
}

func buildSite(tree string) (output string, err error) {
	out, err := exec.Command(filepath.Join(repository, ".ci", "docs"), tree).CombinedOutput()
	return string(out), err
}

func TestSiteBuildRejectsMistakes(t *testing.T) {
	const (
		page    = "docs/concepts.md"
		module  = "python/src/redlatch/__init__.py"
		classes = "python/src/redlatch/_status.py"
	)
	mistakes := []struct{ name, file, appended, want string }{
		{"link to a missing page", page, "[text](absent.md)", "absent.md"},
		{"link to a missing source file", page, "[text](../absent.go)", "absent.go"},
		{"missing image", page, "![text](absent.png)", "absent.png"},
		{"missing heading on the same page", page, "[text](#absent)", "anchor does not exist"},
		{"missing heading on another page", page, "[text](fencing.md#absent)", "anchor does not exist"},
		{"missing heading outside the manual", page, "[text](../.github/SECURITY.md#absent)", "#absent"},
		{"page outside the navigation", "docs/new.md", "# New", "docs/new.md is not in the navigation"},
		{"undocumented function", module, "def new(): ...\n__all__ += ['new']", "redlatch.new has no docstring"},
		{"undocumented constant", module, "NEW = 1\n__all__ += ['NEW']", "redlatch.NEW has no docstring"},
		{"undocumented method", classes, "    def new(self): ...", "redlatch.Status.new has no docstring"},
		{"undocumented field", classes, "    new: int", "redlatch.Status.new has no docstring"},
		{"undocumented module", "python/src/redlatch/new.py", "", "redlatch.new has no docstring"},
	}
	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			tree := copyManual(t)
			file, err := os.OpenFile(filepath.Join(tree, m.file), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
			check(t, err)
			_, err = fmt.Fprintf(file, "\n%s\n", m.appended)
			check(t, err)
			check(t, file.Close())

			output, err := buildSite(tree)
			if err == nil || !strings.Contains(output, m.want) {
				t.Errorf("the build returned %v, want a failure that mentions %q:\n%s", err, m.want, output)
			}
		})
	}
}

// A site is the built manual, served on loopback.
type site struct {
	url   string // it ends in a slash
	files fs.FS
}

func TestSite(t *testing.T) {
	tree := copyManual(t)
	if output, err := buildSite(tree); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	files := os.DirFS(filepath.Join(tree, "build", "docs", "site"))
	server := httptest.NewServer(http.StripPrefix(sitePrefix, http.FileServerFS(files)))
	t.Cleanup(server.Close)
	s := site{url: server.URL + sitePrefix, files: files}

	t.Run("search", s.testSearch)
	t.Run("ranking", s.testRanking)
	t.Run("first page", s.testFirstPage)
	t.Run("color scheme", s.testColorScheme)
	t.Run("every page", s.testEveryPage)
	t.Run("Markdown", s.testMarkdown)
	t.Run("reference", s.testReference)
}

// open shows a page in a new tab. The test fails if the tab requests anything outside the site.
func (s site) open(t *testing.T, page string, width int64) *tab {
	b := newTab(t)
	var (
		mu        sync.Mutex
		requested []string
	)
	check(t, chromedp.Listen(b.ctx, func(event any) {
		if sent, ok := event.(*network.EventRequestWillBeSent); ok {
			mu.Lock()
			defer mu.Unlock()
			requested = append(requested, sent.Request.URL)
		}
	}))
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		if len(requested) == 0 {
			t.Error("no request was recorded")
		}
		for _, url := range requested {
			if !strings.HasPrefix(url, s.url) && !strings.HasPrefix(url, "data:") {
				t.Errorf("the page requested %s", url)
			}
		}
	})
	b.do(chromedp.EmulateViewport(width, height))
	b.open(s.url + page)
	b.wait(searchDialog) // the theme's script has run
	return b
}

// saveViewport saves the visible part of the page if the flag -screenshots is set.
func (b *tab) saveViewport(name string) {
	b.t.Helper()
	if *screenshots == "" {
		return
	}
	b.wait(`[document, %s].every(root => root.getAnimations().length === 0)`, searchDialog)
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	check(b.t, err)
	check(b.t, os.MkdirAll(*screenshots, 0o755))
	name = "site-" + strings.NewReplacer("/", "-", " ", "-").Replace(name) + "-" + b.eval("innerWidth")
	check(b.t, os.WriteFile(filepath.Join(*screenshots, name+".png"), png, 0o644))
}

func (s site) testSearch(t *testing.T) {
	searches := []struct{ query, page string }{
		{"SETNX", "migrating/"},
		{"keep_for", "python/cache/"},
		{"exit code 75", "command/"},
	}
	buttons := map[int64]string{desktop: ".md-search__button", narrow: ".md-header__button[data-md-component=search-toggle]"}
	for width, button := range buttons {
		for _, search := range searches {
			t.Run(fmt.Sprint(search.query, " at ", width), func(t *testing.T) {
				b := s.open(t, "", width)
				b.search(button, search.query)
				b.saveViewport("search " + search.query)
				t.Log(b.eval(searchResults + `.slice(0, 8).map(a => a.pathname + a.hash).join("\n")`))

				b.press(kb.Enter) // opens the first result
				b.wait(`location.search && document.readyState === "complete"`)
				b.want("location.pathname", sitePrefix+search.page)
			})
		}
	}
}

func (s site) testFirstPage(t *testing.T) {
	version, err := os.ReadFile(filepath.Join(repository, "cmd/redlatch/internal/buildinfo/version.txt"))
	check(t, err)
	b := s.open(t, "", desktop)
	b.waitText("version " + strings.TrimSpace(string(version)))
	b.follow(`.md-nav--primary a[href$="changelog/"]`)
	b.want(`document.querySelector("article p a").pathname`, sitePrefix+"upgrading/")
}

// The theme stores the scheme of a visit, which must not override the system's on the next one.
func (s site) testColorScheme(t *testing.T) {
	b := s.open(t, "", desktop)
	for system, theme := range map[string]string{"light": "default", "dark": "slate"} {
		b.preferScheme(system)
		b.open(s.url + "concepts/")
		b.wait("document.body.dataset.mdColorScheme === %q", theme)
		b.saveViewport("diagrams " + system)
	}
}

func (s site) testEveryPage(t *testing.T) {
	check(t, fs.WalkDir(s.files, ".", func(file string, _ fs.DirEntry, err error) error {
		if path.Base(file) != "index.html" {
			return err
		}
		t.Run(file, func(t *testing.T) {
			b := s.open(t, strings.TrimSuffix(file, "index.html"), desktop)
			b.want(`document.querySelectorAll("h1").length`, "1")
			b.want(`[...document.images].filter(image => !image.naturalWidth).map(image => image.src)`, "")
			const unrenderedMarkdown = "/\\[![A-Z]+\\]|\\|---|^:::|```/m"
			b.want(`document.querySelector("article").innerText.match(`+unrenderedMarkdown+`)`, "null")
			for _, width := range []int64{desktop, narrow} {
				b.do(chromedp.EmulateViewport(width, height))
				b.wait("innerWidth === %d && document.documentElement.scrollWidth <= innerWidth", width)
				b.saveViewport(file)
			}
		})
		return err
	}))
}

func (s site) testMarkdown(t *testing.T) {
	b := s.open(t, "stores/", desktop)
	b.want(`document.querySelector(".admonition.warning .admonition-title").innerText`, "Warning")
	b.want(`document.querySelector("table th").innerText`, "setup")
	const source = "https://github.com/redlatch/redlatch/blob/main/verify/README.md#maintenance"
	b.want(fmt.Sprintf(`[...document.links].some(link => link.href === %q)`, source), "true")

	b.open(s.url + "operations/moving/")
	b.want(`[...document.querySelectorAll("article ol > li pre")].some(code => code.innerText.startsWith("redis-cli"))`, "true")
}

func (s site) testReference(t *testing.T) {
	b := s.open(t, "reference/python/", desktop)
	for _, name := range []string{"Client.lock", "Held.release", "LockHeld.holder", "FENCE_SCHEMA", "redis_py.adopt", "testing.override"} {
		b.want(fmt.Sprintf(`document.getElementById("redlatch.%s").nextElementSibling.matches("p, .highlight")`, name), "true")
	}
	b.want(`[...document.querySelectorAll("[id*='._']")].map(private => private.id)`, "")

	help, err := command(t, "help", "run").Output()
	check(t, err)
	b.open(s.url + "reference/command/")
	b.want(`document.querySelector("#redlatch-run + div code").textContent`, string(help))
}
