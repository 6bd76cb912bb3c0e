#!/usr/bin/env bash
# Prints an OTLP/JSON request with sample traces: the orders of a small shop, with errors, events, links and an incident to investigate.
# For the last 25 minutes, half of the orders have been served by checkout 3.1.0, whose database query is slow, and acme-pay has
# refused one payment in four. One cart in twenty fetches its 40 prices one by one. Five minutes ago, an LLM agent tried to help a customer.
#
#   sample-traces.sh [ORDERS]    the last hour: 400 orders by default, and the agent run
#   sample-traces.sh --live      one new order, different each time
set -euo pipefail

orders=${1:-400} live=0 random_seed=7
if [ "$orders" = --live ]; then orders=1 live=1 random_seed=$RANDOM; fi
if ! [[ $orders =~ ^[1-9][0-9]*$ ]]; then
  echo 'usage: sample-traces.sh [ORDERS | --live]' >&2
  exit 2
fi

now=$(date +%s%3N)
exec awk -v orders="$orders" -v live="$live" -v random_seed="$random_seed" -v now="$now" -v seed="$(printf '%08x' $((now % 0xffffffff)))" '
function text(key, value) { return "{\"key\":\"" key "\",\"value\":{\"stringValue\":\"" value "\"}}" }
function number(key, value) { return "{\"key\":\"" key "\",\"value\":{\"intValue\":\"" value "\"}}" }
function double(key, value) { return sprintf("{\"key\":\"%s\",\"value\":{\"doubleValue\":%.2f}}", key, value) }
function bool(key, value) { return "{\"key\":\"" key "\",\"value\":{\"boolValue\":" (value ? "true" : "false") "}}" }
function trace_id(trace) { return sprintf("%s%024x", seed, trace) }
function span_id(span) { return sprintf("%s%08x", seed, span) }
# Nanoseconds since 1970, which have more digits than an awk number can hold.
function nanos(ms) { return sprintf("%.0f%06d", int(ms), (ms - int(ms)) * 1000000) }
# A realistic duration: mostly near the given one, sometimes longer.
function about(ms) { return ms * (0.8 + 0.5 * rand() * rand() + (rand() < 0.05 ? rand() : 0)) }

# Adds a span of a service in a version, and returns its number; parent 0 means none.
function span(service, version, trace, parent, name, kind, start, ms, attributes, more,   origin) {
  origin = service " " version
  if (!(origin in counts)) origins[++origin_count] = origin
  spans++
  listed[origin, ++counts[origin]] = sprintf("{\"traceId\":\"%s\",\"spanId\":\"%s\",\"parentSpanId\":\"%s\",\"name\":\"%s\",\"kind\":%d,\"startTimeUnixNano\":\"%s\",\"endTimeUnixNano\":\"%s\",\"attributes\":[%s]%s}",
    trace_id(trace), span_id(spans), parent ? span_id(parent) : "", name, kind, nanos(start), nanos(start + ms), attributes, more ? "," more : "")
  return spans
}

# An error status with the event that explains it.
function failure(at, type, reason) {
  return "\"status\":{\"code\":2,\"message\":\"" reason "\"},\"events\":[{\"timeUnixNano\":\"" nanos(at) "\",\"name\":\"exception\",\"attributes\":[" \
    text("exception.type", type) "," text("exception.message", reason) "]}]"
}

function order(trace, at,   late, version, refused, prices, price, stock, pay, cart_ms, checkout_ms, ms, root, cart, checkout, payment, at_price, i) {
  late = at > now - 25 * 60000
  version = late && rand() < 0.5 ? "3.1.0" : "3.0.2"
  refused = late && rand() < 0.25
  prices = rand() < 0.05 ? 40 : 1 + int(rand() * 3)
  stock = version == "3.1.0" ? about(900) : about(9)
  pay = refused ? about(4) : about(55)
  cart_ms = 6 + prices * 5
  checkout_ms = stock + pay + 20
  ms = cart_ms + checkout_ms + 12
  root = span("frontend", "2.4.1", trace, 0, "POST /orders", 2, at, ms, text("http.request.method", "POST") "," text("http.route", "/orders") "," \
    number("http.response.status_code", refused ? 502 : 200) "," text("enduser.id", "user-" int(rand() * 50)), refused ? "\"status\":{\"code\":2,\"message\":\"payment failed\"}" : "")
  cart = span("cart", "1.9.0", trace, root, "cart.get", 2, at + 3, cart_ms, number("cart.items", prices) "," bool("cache.hit", rand() < 0.5))
  at_price = at + 6
  for (i = 0; i < prices; i++) {
    price = about(3)
    span("cart", "1.9.0", trace, cart, "GET /price", 3, at_price, price, text("http.request.method", "GET") "," text("server.address", "prices.example"))
    at_price += price + 0.5
  }
  at += cart_ms + 6
  checkout = span("checkout", version, trace, root, "checkout.place", 2, at, checkout_ms, double("order.total", 9 + rand() * 200) "," text("order.currency", "EUR"), \
    refused ? failure(at + stock + pay + 8, "PaymentFailed", "payment failed") : "")
  span("checkout", version, trace, checkout, "SELECT stock", 3, at + 2, stock, text("db.system.name", "postgresql") "," text("db.query.text", "SELECT amount FROM stock WHERE article = $1 FOR UPDATE"))
  payment = span("payment", "1.2.7", trace, checkout, "payment.charge", 2, at + stock + 5, pay + 4, text("payment.provider", "acme-pay") "," number("payment.attempt", 1), \
    refused ? failure(at + stock + pay + 7, "ConnectionRefused", "acme-pay: connection refused") : "")
  span("payment", "1.2.7", trace, payment, "POST acme-pay", 3, at + stock + 7, pay, text("server.address", "api.acme-pay.example") "," number("server.port", 443), \
    refused ? failure(at + stock + pay + 7, "ConnectionRefused", "acme-pay: connection refused") : "")
  return refused ? 0 : checkout
}

# The mail that follows an order, in a separate trace that links to it.
function mail(trace, to, span_of_order, at,   root) {
  root = span("mailer", "0.8.3", trace, 0, "orders process", 5, at, 40, text("messaging.system", "rabbitmq"), \
    "\"links\":[{\"traceId\":\"" trace_id(to) "\",\"spanId\":\"" span_id(span_of_order) "\",\"attributes\":[" text("link.reason", "order") "]}]")
  span("mailer", "0.8.3", trace, root, "smtp.send", 3, at + 5, 25, text("server.address", "mail.example"))
}

# A string attribute that contains JSON, written with backticks for its quotes.
function json(key, value,   pieces, count, escaped, i) {
  count = split(value, pieces, "`")
  escaped = pieces[1]
  for (i = 2; i <= count; i++) escaped = escaped "\\\"" pieces[i]
  return text(key, escaped)
}

# Messages in the format of the OpenTelemetry conventions for generative AI.
function message(role, part) { return "{`role`:`" role "`,`parts`:[" part "]}" }
function text_part(content) { return "{`type`:`text`,`content`:`" content "`}" }

# Adds a model call that receives the conversation so far, and appends the reply to `history`.
function chat(trace, agent, at, ms, input_tokens, output_tokens, part,   reply) {
  reply = message("assistant", part)
  span("assistant", "0.4.0", trace, agent, "chat example-large", 3, at, ms, text("gen_ai.operation.name", "chat") "," text("gen_ai.provider.name", "example") "," \
    text("gen_ai.request.model", "example-large") "," number("gen_ai.usage.input_tokens", input_tokens) "," number("gen_ai.usage.output_tokens", output_tokens) "," \
    json("gen_ai.system_instructions", "[" text_part("You are the support agent of a shop. Use the tools, and answer briefly.") "]") "," \
    json("gen_ai.input.messages", "[" history "]") "," json("gen_ai.output.messages", "[" reply "]"))
  history = history "," reply
}

function tool_call_part(name, arguments) { return "{`type`:`tool_call`,`id`:`call-" name "`,`name`:`" name "`,`arguments`:" arguments "}" }

# Adds a tool call, appends its result to `history`, and returns the number of its span.
function tool(trace, agent, at, ms, name, arguments, result, more) {
  history = history "," message("tool", "{`type`:`tool_call_response`,`id`:`call-" name "`,`response`:" result "}")
  return span("assistant", "0.4.0", trace, agent, "execute_tool " name, 1, at, ms, text("gen_ai.operation.name", "execute_tool") "," text("gen_ai.tool.name", name) "," \
    text("gen_ai.tool.call.id", "call-" name) "," json("gen_ai.tool.call.arguments", arguments) "," json("gen_ai.tool.call.result", result), more)
}

# An agent run with three model calls and two tool calls. The second tool fails because of the incident.
function agent_run(trace, at,   root, agent, arguments, call, refusal, payment) {
  root = span("assistant", "0.4.0", trace, 0, "POST /support", 2, at, 1500, text("http.request.method", "POST") "," text("http.route", "/support") "," \
    number("http.response.status_code", 200) "," text("enduser.id", "user-7"))
  agent = span("assistant", "0.4.0", trace, root, "invoke_agent support", 1, at + 5, 1490, text("gen_ai.operation.name", "invoke_agent") "," \
    text("gen_ai.agent.name", "support") "," text("gen_ai.conversation.id", "support-1"))
  history = message("user", text_part("My order did not go through. Can you try again?"))

  arguments = "{`user`:`user-7`}"
  chat(trace, agent, at + 10, 380, 412, 18, tool_call_part("get_cart", arguments))
  call = tool(trace, agent, at + 395, 20, "get_cart", arguments, "{`items`:2,`total`:59.9,`paid`:false}")
  span("cart", "1.9.0", trace, call, "cart.get", 2, at + 397, 16, number("cart.items", 2) "," bool("cache.hit", 1))

  arguments = "{`user`:`user-7`,`amount`:59.9}"
  chat(trace, agent, at + 420, 410, 463, 26, tool_call_part("retry_payment", arguments))
  call = tool(trace, agent, at + 835, 14, "retry_payment", arguments, "{`error`:`payment failed`}", failure(at + 848, "PaymentFailed", "payment failed"))
  refusal = failure(at + 844, "ConnectionRefused", "acme-pay: connection refused")
  payment = span("payment", "1.2.7", trace, call, "payment.charge", 2, at + 838, 8, text("payment.provider", "acme-pay") "," number("payment.attempt", 2), refusal)
  span("payment", "1.2.7", trace, payment, "POST acme-pay", 3, at + 840, 4, text("server.address", "api.acme-pay.example") "," number("server.port", 443), refusal)

  chat(trace, agent, at + 855, 630, 508, 34, text_part("The payment failed again, and you have not been charged. Your two items are still in the cart. Please try again later."))
}

BEGIN {
  srand(random_seed)
  for (i = 1; i <= orders; i++) {
    # The last ones end now.
    at = now - 4000 - (orders - i) * 3590000 / orders
    done = order(i, at)
    if (done && (live ? rand() < 0.1 : i % 10 == 0 || i == orders)) mail(orders + i, i, done, at + 2500)
  }
  if (!live) agent_run(2 * orders + 1, now - 5 * 60000)
  printf "{\"resourceSpans\":["
  for (o = 1; o <= origin_count; o++) {
    split(origins[o], origin, " ")
    printf "%s{\"resource\":{\"attributes\":[%s,%s,%s]},", (o > 1 ? "," : ""), text("service.name", origin[1]), text("service.version", origin[2]), text("deployment.environment.name", "demo")
    printf "\"scopeSpans\":[{\"scope\":{\"name\":\"sample-traces\",\"version\":\"1.0.0\"},\"spans\":["
    for (s = 1; s <= counts[origins[o]]; s++) printf "%s%s", (s > 1 ? "," : ""), listed[origins[o], s]
    printf "]}]}"
  }
  print "]}"
}'
