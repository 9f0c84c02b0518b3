-- Sends one mail to a milter, and prints its decision. client.sh defines `socket`, `headers` and `body`.

local milter = mt.connect(socket, 50, 0.1)
local function continues() return mt.getreply(milter) == SMFIR_CONTINUE end

mt.conninfo(milter, "client.invalid", "127.0.0.1")
mt.mailfrom(milter, "a@client.invalid")
for name, value in headers:gmatch("(%S+): (%S+)") do
    if continues() then mt.header(milter, name, value) end
end
if continues() then mt.bodystring(milter, body .. "\n") end
if continues() then mt.eom(milter) end
print(({[SMFIR_ACCEPT] = "clean", [SMFIR_REJECT] = "found", [SMFIR_TEMPFAIL] = "error"})[mt.getreply(milter)])
mt.disconnect(milter)
