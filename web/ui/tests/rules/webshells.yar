rule Webshell_PHP_Request_Eval : webshell php
{
    meta:
        description = "PHP page that evaluates a request parameter"
        severity = "critical"
        technique = "T1505.003"
    strings:
        $open = "<?php"
        $input = "$_POST["
        $eval = "eval(base64_decode("
    condition:
        $open at 0 and $input and $eval
}

rule Webshell_JSP_Command : webshell java
{
    meta:
        description = "JSP page that passes a request parameter to the operating system"
        severity = "high"
        technique = "T1505.003"
    strings:
        $input = "request.getParameter("
        $exec = "Runtime.getRuntime().exec("
    condition:
        all of them
}

rule Exposed_Database_Password : credentials
{
    meta:
        description = "Database password in a file that a web server may serve"
        severity = "low"
    strings:
        $setting = "DB_PASSWORD="
    condition:
        $setting
}
