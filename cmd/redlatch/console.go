package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// console is where things are said: data on stdout, messages on stderr.
type console struct {
	out     *printed
	err     io.Writer
	json    bool
	quiet   bool
	verbose bool
	jsonLog bool // messages are lines of JSON

	mu sync.Mutex // serializes messages

	hiddenMu sync.Mutex
	hidden   []string // pairs of a secret and its replacement
}

// logVariable says how messages are printed: debug is -v, json is a line of JSON each.
const logVariable = "REDLATCH_LOG"

func (c *console) logAs(text string) error {
	for word := range strings.SplitSeq(text, ",") {
		switch word {
		case "":
		case "debug":
			c.verbose = true
		case "json":
			c.jsonLog = true
		default:
			f := badConfig("%s=%s: must be debug, json, or debug,json", logVariable, quoted(lease.Printable(text)))
			f.next = "unset " + logVariable + " or set it to one of those values"
			return f
		}
	}
	return nil
}

// info is for what is good to know. Neither -q nor --json wants it.
func (c *console) info(format string, args ...any) { c.inform("info", format, args...) }

// detail is what -v adds.
func (c *console) detail(format string, args ...any) {
	if c.verbose {
		c.inform("debug", format, args...)
	}
}

func (c *console) inform(level, format string, args ...any) {
	if !c.quiet && !c.json {
		c.say(level, fmt.Sprintf(format, args...))
	}
}

// warn is for what must be known.
func (c *console) warn(format string, args ...any) { c.say("warn", fmt.Sprintf(format, args...)) }

func (c *console) say(level, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	text = c.scrub(text)
	if c.jsonLog {
		fmt.Fprintln(c.err, encode(logLine{stamp{time.Now()}, level, text}))
		return
	}
	fmt.Fprintln(c.err, "redlatch: "+text)
}

type logLine struct {
	Time  stamp  `json:"time"`
	Level string `json:"level"` // debug, info, warn, error
	Msg   string `json:"msg"`
}

// fail says why the program did not do what it was asked for.
func (c *console) fail(f *failure) {
	switch {
	case f.told:
	case c.json:
		c.document(c.err, struct {
			Schema string    `json:"schema"`
			Error  errorJSON `json:"error"`
		}{"redlatch.error/v1", f.json()})
	case c.quiet && f.code == codeHeld:
	default:
		c.say("error", f.msg)
		if f.next != "" {
			c.say("error", f.next)
		}
	}
}

// document prints one line of JSON.
func (c *console) document(w io.Writer, doc any) {
	text := encode(doc)
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintln(w, c.scrub(text))
}

func encode(doc any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(doc); err != nil {
		panic(err) // our own types always encode
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// hide redacts a lock's token from all later messages, in case a client library's error quotes it.
func (c *console) hide(token string) {
	if len(token) >= len(lease.NewID()) { // anything shorter may be an ordinary word
		c.redact(token, "xxxxx")
	}
}

// hidePassword redacts a password where it appears in a URL or in a command that a server quotes.
// Redacting it everywhere would reveal a password that is also an ordinary word.
func (c *console) hidePassword(password string) {
	if password != "" {
		c.redact(":"+password+"@", ":xxxxx@")
		c.redact("'"+password+"'", "'xxxxx'")
		c.redact("`"+password+"`", "`xxxxx`")
	}
}

func (c *console) redact(secret, replacement string) {
	c.hiddenMu.Lock()
	defer c.hiddenMu.Unlock()
	if !slices.Contains(c.hidden, secret) {
		c.hidden = append(c.hidden, secret, replacement)
	}
}

func (c *console) scrub(s string) string {
	c.hiddenMu.Lock()
	defer c.hiddenMu.Unlock()
	return strings.NewReplacer(c.hidden...).Replace(s)
}
