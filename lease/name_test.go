package lease

import (
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"
)

func TestNames(t *testing.T) {
	tests := []struct{ name, want string }{
		{"orders/42", ""}, {"a", ""}, {"{}", ""}, {"a b", ""}, {"ü→🔒", ""}, {"a/b/c", ""}, {".", ""}, {"..", ""}, {`"`, ""},
		{"https:example.com/a?b=c&d=%20#e", ""}, {"some.one+tag@example.com", ""}, {`C:\x\y`, ""}, {"$HOME/`x`", ""}, {"--", ""}, {"*", ""},
		{strings.Repeat("x", MaxName), ""},
		{"https://example.com/a", "write a/b"},
		{"", "empty"},
		{strings.Repeat("x", MaxName+1), "201 bytes"},
		{strings.Repeat("ü", MaxName/2) + "x", "201 bytes"},
		{"a\xffb", "not valid UTF-8 at byte 1"},
		{"\ufffd\xff", "not valid UTF-8 at byte 3"},
		{"a\nb", "U+000A at byte 1"},
		{"a\u202eb", "U+202E"},
		{"a\u00a0b", "U+00A0"},
		{"\U0001FAE8", ""},        // Unicode 15.0
		{"\U0002EBF0", "U+2EBF0"}, // Unicode 15.1
		{"\U0001FAE9", "U+1FAE9"}, // Unicode 16.0
		{"\U0001FAEA", "U+1FAEA"}, // Unicode 17.0
		{"/a", "begins or ends"}, {"a/", "begins or ends"}, {"a//b", `"//"`}, {"/", "begins or ends"},
		{" a", "space"}, {"a ", "space"}, {" ", "space"},
	}
	for _, test := range tests {
		err := CheckName(test.name)
		if test.want == "" && err != nil {
			t.Errorf("CheckName(%q): %v", test.name, err)
		}
		if test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("CheckName(%q): error %v, want one about %q", test.name, err, test.want)
		}
	}
}

func FuzzCheckName(f *testing.F) {
	for _, name := range []string{"", "a/b", "a//b", " a", "\xff", "\u202e", strings.Repeat("x", 201)} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		err := CheckName(name)
		if err != nil {
			checkPrints(t, err.Error())
			return
		}
		if name == "" || len(name) > MaxName || !utf8.ValidString(name) || name != strings.Trim(name, " /") {
			t.Errorf("%q was accepted", name)
		}
		for _, r := range name {
			if !unicode.IsPrint(r) {
				t.Errorf("%q was accepted with %U", name, r)
			}
		}
	})
}

func TestClaimCheck(t *testing.T) {
	ok := Claim{ID: NewID(), TTL: time.Second}
	tests := []struct {
		says   string
		change func(c *Claim)
		want   string
	}{
		{"the default", func(*Claim) {}, ""},
		{"a permit", func(c *Claim) { c.Mode, c.Slots, c.Need = Permit, 3, 3 }, ""},
		{"maximum room", func(c *Claim) { c.Room = RoomLimit }, ""},
		{"the highest ticket", func(c *Claim) { c.Fence = MaxTicket }, ""},
		{"no ID", func(c *Claim) { c.ID = "" }, "claim ID"},
		{"an ID with a dot", func(c *Claim) { c.ID = "." + c.ID[1:] }, "claim ID"},
		{"an unknown mode", func(c *Claim) { c.Mode = 3 }, "unknown mode"},
		{"no TTL", func(c *Claim) { c.TTL = 0 }, "not positive"},
		{"a TTL below zero", func(c *Claim) { c.TTL = -1 }, "not positive"},
		{"zero slots", func(c *Claim) { c.Mode = Permit }, "0 slots"},
		{"too many slots", func(c *Claim) { c.Mode, c.Slots = Permit, Whole }, "a semaphore must have"},
		{"weight above capacity", func(c *Claim) { c.Mode, c.Slots, c.Need = Permit, 3, 4 }, "cannot acquire"},
		{"negative weight", func(c *Claim) { c.Mode, c.Slots, c.Need = Permit, 3, -1 }, "cannot acquire"},
		{"a mutex with slots", func(c *Claim) { c.Slots = 1 }, "slots require"},
		{"too much room", func(c *Claim) { c.Room = RoomLimit + 1 }, "room 129"},
		{"negative room", func(c *Claim) { c.Room = -1 }, "room -1"},
		{"a ticket too high", func(c *Claim) { c.Fence = MaxTicket + 1 }, "proposed ticket"},
		{"negative age", func(c *Claim) { c.Age = -1 }, "age -1ns"},
		{"negative MaxWaiters", func(c *Claim) { c.MaxWaiters = -1 }, "negative"},
	}
	for _, test := range tests {
		t.Run(test.says, func(t *testing.T) {
			c := ok
			test.change(&c)
			err := c.Check()
			if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("error %v, want one about %q", err, test.want)
			}
		})
	}
}

func TestIDsAreUniqueAndFixedLength(t *testing.T) {
	ids := make(map[string]bool)
	for range 10_000 {
		id := NewID()
		if id[0] == '-' {
			t.Fatalf("%s looks like a flag", id)
		}
		if !validID(id) || ids[id] {
			t.Fatalf("%q is invalid or a duplicate", id)
		}
		ids[id] = true
	}
}
