# Turns lines of "CLIENT<TAB>VERDICT<TAB>CHECK<TAB>WHY" into the tables of the page: the checks that all clients run, which
# client reads the records of which, and the tools, each with its own checks.
# usage: awk -v clients='a b' -v tools='c d' -v checks='x y' -f table.awk RESULTS

BEGIN { FS = "\t"; client_count = split(clients, client, " "); tool_count = split(tools, tool, " "); check_count = split(checks, name, " ") }

$2 == "version" { version[$1] = $3; next }
{
    verdict[$1, $3] = $2
    if (!($1 in order)) order[$1] = ""
    order[$1] = order[$1] " " $3
    if ($2 == "n/a") why[++why_count] = $1 "\t" $3 "\t" $4
    if ($2 == "FAIL") fault[++fault_count] = "* " $1 ", " $3 ": " $4
}

function cell(who, what) { return (who, what) in verdict ? verdict[who, what] : "" }

function head(first, row,    column) {
    row = "| " first " |"
    for (column = 1; column <= client_count; column++) if (client[column] in version) row = row " " client[column] " |"
    print row
    gsub(/[^|]+/, "---", row)
    print row
}

# Adds a name to the list of a key. `keys` has the keys in the order of their first use, and their number at 0.
function gather(lists, keys, key, item, separator) {
    if (key in lists) lists[key] = lists[key] separator item
    else { keys[++keys[0]] = key; lists[key] = item }
}

# Lines with the same verdicts share a row.
function line(first, prefix, what,    column, row) {
    for (column = 1; column <= client_count; column++) if (client[column] in version) row = row " " cell(client[column], prefix what) " |"
    gather(titles, rows, row, first, ", ")
}

function print_rows(    at) {
    for (at = 1; at <= rows[0]; at++) print "| " titles[rows[at]] " |" rows[at]
    split("", titles)
    split("", rows)
}

# One line for each reason. Clients that skip the same checks for it are named together.
function reasons(    at, part, skipped, by_client, who, by_checks, cases, by_reason) {
    for (at = 1; at <= why_count; at++) {
        split(why[at], part, "\t")
        gather(skipped, by_client, part[3] "\t" part[1], part[2], ", ")
    }
    for (at = 1; at <= by_client[0]; at++) {
        split(by_client[at], part, "\t")
        gather(who, by_checks, part[1] "\t" skipped[by_client[at]], part[2], ", ")
    }
    for (at = 1; at <= by_checks[0]; at++) {
        split(by_checks[at], part, "\t")
        gather(cases, by_reason, part[1], who[by_checks[at]] " (" part[2] ")", "; ")
    }
    for (at = 1; at <= by_reason[0]; at++) print "* " cases[by_reason[at]] ": " by_reason[at]
}

END {
    head("check")
    row = "| version |"
    for (column = 1; column <= client_count; column++) if (client[column] in version) row = row " " version[client[column]] " |"
    print row
    for (check = 1; check <= check_count; check++) line(name[check], "", name[check])
    print_rows()
    print ""
    print "The client of each column reads the records of each row's clients:"
    print ""
    client[++client_count] = "kcat"
    head("written by")
    for (writer = 1; writer < client_count; writer++) if (client[writer] in version) line(client[writer], "read-", client[writer])
    if ("compacted" in version) {
        split("none gzip snappy lz4 zstd", codec, " ")
        for (writer = 1; writer in codec; writer++) line("compacted-" codec[writer], "read-compacted-", codec[writer])
    }
    print_rows()
    client_count--
    print ""
    print "| tool | version | ok | FAIL |"
    print "|---|---|---|---|"
    for (one = 1; one <= tool_count; one++) {
        if (!(tool[one] in version)) continue
        good = bad = ""
        count = split(order[tool[one]], done, " ")
        for (check = 1; check <= count; check++) {
            if (done[check] ~ /^read-/) continue
            if (cell(tool[one], done[check]) == "ok") good = good (good ? ", " : "") done[check]
            else bad = bad (bad ? ", " : "") done[check]
        }
        print "| " tool[one] " | " version[tool[one]] " | " good " | " bad " |"
    }
    if (why_count) { print "\nNot applicable:\n"; reasons() }
    if (fault_count) { print "\nFailures:\n"; for (index_ = 1; index_ <= fault_count; index_++) print fault[index_] }
}
