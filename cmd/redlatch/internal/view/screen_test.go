package view

import (
	"regexp"
	"strings"
	"testing"
)

func TestWrap(t *testing.T) {
	screen := Screen{Terminal: true, Width: 12}
	for text, want := range map[string]string{
		"":                       ">\n",
		"fits right":             "> fits right\n",
		"one two three":          "> one two\n  three\n",
		"  an  indent stays":     ">   an\n  indent\n  stays\n",
		"at redis://a-long-host": "> at\n  redis://a-long-host\n",
		"数据库迁移还没有完成了":            "> 数据库迁移\n  还没有完成\n  了\n",
		"so run a b c d e, now":  "> so\n  run a b c d e,\n  now\n",
	} {
		if got := screen.WrapAround(regexp.MustCompile(`run [^,]*`), "> ", "  ", text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
		if got := (Screen{}).Wrap("> ", "  ", text); got != "> "+text+"\n" {
			t.Errorf("%q becomes %q in a pipe", text, got)
		}
	}
}

func TestStateColorsOnlyTheStates(t *testing.T) {
	got := Screen{Color: true}.State("held,paused (exit 1)")
	if want := cyan + "held" + resetColor + "," + yellow + "paused" + resetColor + " (exit 1)"; got != want {
		t.Errorf("State = %q, want %q", got, want)
	}
}

func TestTableFitsStepByStep(t *testing.T) {
	table := Table{
		Heading:     []string{"NAME", "PID", "HOLDER", "REASON"},
		Name:        "NAME",
		Shortenable: []string{"HOLDER"},
		Movable:     []string{"REASON"},
		Optional:    []string{"PID"},
	}
	table.Add("日报", "1", "deploy@web-1.example", "an upgrade")
	table.Add("a-rather-long-name", "2", "ops", "")
	for width, lines := range map[int][]string{
		57: {
			"NAME                PID  HOLDER                REASON",
			"日报                1    deploy@web-1.example  an upgrade",
			"a-rather-long-name  2    ops                   -",
		},
		50: {
			"NAME                PID  HOLDER         REASON",
			"日报                1    deploy@web...  an upgrade",
			"a-rather-long-name  2    ops            -",
		},
		40: {
			"NAME                PID  HOLDER",
			"日报                1    deploy@web-1...",
			"  REASON: an upgrade",
			"a-rather-long-name  2    ops",
		},
		20: {
			"NAME  HOLDER",
			"日报  deploy@web-...",
			"  REASON: an upgrade",
			"a-rather-long-name",
			"      ops",
		},
	} {
		if got, want := table.Format(Screen{Terminal: true, Width: width}), strings.Join(lines, "\n")+"\n"; got != want {
			t.Errorf("in %d columns: got\n%swant\n%s", width, got, want)
		}
	}
	for width := 1; width < 60; width++ {
		got := table.Format(Screen{Terminal: true, Width: width})
		if !strings.Contains(got, "日报") || !strings.Contains(got, "a-rather-long-name") {
			t.Errorf("in %d columns, a name is not whole:\n%s", width, got)
		}
	}
}
