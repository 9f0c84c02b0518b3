rule Phishing_Credential_Form : phishing
{
    meta:
        description = "HTML attachment that posts a password to another site"
        severity = "high"
        technique = "T1566.001"
    strings:
        $form = "<form method=\"post\" action=\"https://"
        $password = "type=\"password\""
        $lure = "verify your account" nocase
    condition:
        all of them
}

rule Macro_AutoOpen_Shell : phishing macro
{
    meta:
        description = "Office macro that starts a program when the document is opened"
        severity = "medium"
        technique = "T1204.002"
    strings:
        $start = "Sub AutoOpen()"
        $shell = "WScript.Shell"
    condition:
        all of them
}

rule Markup_In_Metadata : test
{
    meta:
        description = "<img src=x onerror=alert('description')>"
        severity = "<b>low</b>"
    strings:
        $markup = "<script>alert('content')</script>"
    condition:
        $markup
}
